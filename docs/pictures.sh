#!/usr/bin/env bash
# Makes network.png. Run it as root, with Chromium and nftables.
set -euo pipefail
if [ -z "${PRIVATE:-}" ]; then
	PRIVATE=1 exec unshare --mount "$0" # where its network namespaces have their names for themselves
fi
out=$(realpath "$(dirname "$0")")
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cd "$out/.."
go build -o "$scratch/stampede" ./cmd/stampede
export PATH=$scratch:$PATH
cd "$scratch"

# Eight hosts, of which node7 loses 2 % of what arrives.
mkdir -p /run/netns
mount -t tmpfs tmpfs /run/netns
ip netns add switch
ip -n switch link add bridge up type bridge mcast_snooping 0
for i in {1..8}; do
	ip netns add "node$i"
	ip -n switch link add "port$i" up master bridge type veth peer name eth0 netns "node$i"
	ip -n "node$i" link set lo up
	ip -n "node$i" addr add "10.88.0.$i/24" dev eth0
	ip -n "node$i" link set eth0 up
done
ip netns exec node7 nft -f - <<-'END'
	table netdev loss {
		chain arriving {
			type filter hook ingress device "eth0" priority 0;
			meta protocol ip numgen random mod 100 < 2 drop
		}
	}
END
stampede network --on 'node[1-8]' --launch 'ip netns exec {host}' --report network.html || true # it finds node7
chromium --headless --no-sandbox --disable-gpu --disable-background-networking --hide-scrollbars \
	--user-data-dir="$scratch/chromium" --window-size=640,860 --screenshot="$out/network.png" "file://$scratch/network.html" 2>/dev/null
