#!/bin/sh
# Installs Stampede on hosts, and starts a cluster of them. Run it again to upgrade the program, to change settings, or to add hosts.
# It changes one host after the other, and the cluster keeps working. In a clone of the repository:
#
#	CGO_ENABLED=0 go build ./cmd/stampede
#	examples/ssh/install.sh node1 node2 node3
#
# The hosts need Linux with systemd, and must let you in as root by ssh without a password. Their ids are 1, 2, 3 and so on in the order of the
# arguments, so add new hosts at the end. The present directory has the program, the key of the cluster in stampede.key, and settings for all hosts in
# stampede.toml. The last two are made if they are missing. Keep the key: it is secret, and you need it the next time.
set -eu
if [ $# -eq 0 ] || [ ! -x stampede ]; then
	echo "usage: $0 HOST..., in the directory of the program stampede" >&2
	exit 2
fi
units=$(dirname "$0")/../systemd
[ -e stampede.key ] || ./stampede keygen stampede.key
[ -e stampede.toml ] || cp "$units/host.toml" stampede.toml

# What a host does, with the files as its standard input.
# shellcheck disable=SC2016 # the host expands it
install='
	dir=$(mktemp -d)
	trap "rm -r $dir" EXIT
	tar -x -C "$dir"
	cd "$dir"
	./stampede version >/dev/null # nothing changes if the program does not run here
	if [ -e /etc/stampede/key ] && ! cmp -s stampede.key /etc/stampede/key; then
		echo "this host has another key: copy its /etc/stampede/key to stampede.key" >&2
		exit 1
	fi
	if [ "$settings" = default ] && [ -e /etc/stampede/stampede.toml ] && ! cmp -s stampede.toml /etc/stampede/stampede.toml; then
		echo "this host has other settings: copy its /etc/stampede/stampede.toml to stampede.toml" >&2
		exit 1
	fi
	id stampede >/dev/null 2>&1 || { groupadd -f --system stampede; useradd --system -g stampede stampede; }
	present=$(systemctl --quiet is-active stampede.service && stampede status --json | grep -o "\"present\": *[0-9]*" | grep -o "[0-9]*") || present=1
	install -m 755 stampede /usr/local/bin/
	install -D -m 644 stampede.toml /etc/stampede/stampede.toml
	install -m 400 -o stampede stampede.key /etc/stampede/key
	install -m 644 stampede.service stampede.socket /etc/systemd/system/
	printf "STAMPEDE_ID=%s\nSTAMPEDE_EXPECT=%s\n" "$id" "$expect" >/etc/default/stampede
	systemctl daemon-reload
	systemctl --quiet enable stampede.socket stampede.service
	stampede config check >/dev/null # after an error, the old daemon goes on
	systemctl restart stampede.service
	stampede wait --timeout 1m --members "$present" # as many as before
'
settings=own
! cmp -s "$units/host.toml" stampede.toml || settings=default
expect=$(seq -s , $#)
id=0
for host; do
	id=$((id + 1))
	echo "$host: processor $id"
	tar -c stampede stampede.key stampede.toml -C "$units" stampede.service stampede.socket |
		ssh "root@$host" "exec env id=$id expect=$expect settings=$settings sh -euc '$install'"
done
ssh "root@$host" "stampede wait --timeout 1m --members $#; stampede status" # which says who is missing, and why
