#!/usr/bin/env bash
# Replaces the recording in this directory by one of the present commit, and writes its figures into the documents,
# the report and the pictures. Run it as root on a quiet machine, with Chromium, Corosync, libcpg-dev and etcd.
# It takes about 17 minutes on two cores. With ROUNDS=3 it takes 12.
set -euo pipefail
cd "$(dirname "$0")/../.."
rounds=${ROUNDS:-5}
if [ -n "$(git status --porcelain --untracked-files=no)" ]; then
	echo "record.sh: commit your changes first, because the recording names the commit" >&2
	exit 1
fi
scratch=$(mktemp -d)
echo "The results are in $scratch until they are complete."
go build -o "$scratch/stampede" ./cmd/stampede
export PATH=$scratch:$PATH

# measure adds the runs of a command to runs.csv, with the first argument as their suite. A wrong run stays in the
# recording, and the documents count it.
status=0
measure() {
	echo "$1: stampede bench --lab ${*:2}" | sed "s|$scratch/||g" | tee -a "$scratch/commands.txt"
	rm -f "$scratch/new.csv" # a command that is refused leaves it as it is
	stampede bench --lab "${@:2}" --csv "$scratch/new.csv" >>"$scratch/log" 2>&1 || status=1
	[ -e "$scratch/new.csv" ] || return 0
	[ -e "$scratch/runs.csv" ] || head -n 1 "$scratch/new.csv" >"$scratch/runs.csv"
	sed "1d; s/^[^,]*/$1/" "$scratch/new.csv" >>"$scratch/runs.csv"
}

# The speed of a machine drifts, so what is compared runs in many short rounds.
# README.md and docs/performance.md state these durations outside their generated parts.
brief=(--warmup 200ms --duration 400ms)
measure overview --suite overview --repeat "$rounds" "${brief[@]}" --record "$scratch/recording" --report "$scratch/report.html"
for size in 64 1350; do
	measure rejoin-$size --size $size --cut --rejoin --seal on --repeat "$rounds" "${brief[@]}"
	for _ in $(seq "$rounds"); do
		measure embedded --size $size "${brief[@]}"
		measure two-links --size $size --links 2 "${brief[@]}"
		for via in daemon libevs-ring libevs-each; do
			measure daemon --size $size --via $via "${brief[@]}"
		done
	done
done
many=$((2 * rounds + 1))
measure echo --suite echo --repeat $many
measure warm --echo --via poll --socket ring --keep-warm --repeat $many "${brief[@]}"
measure spinning-replica --engine replica-memory --via poll --hosts 2 --senders 1 --size 64 --repeat $many "${brief[@]}"

# Pauses depend mostly on timeouts, so they need fewer rounds, and Corosync's long ones only one.
for _ in $(seq $(((rounds + 1) / 2))); do
	measure failover --kill sequencer --rate 100 --duration 1s --detect 300ms --engine stampede,corosync-knet
	for hosts in 32 64; do
		measure failover-$hosts --kill sequencer --hosts $hosts --senders 2 --rate 20 --duration 2s
	done
	for fault in cable switch ifdown; do
		measure links --links 2 --kill $fault --warmup 1s --duration 1s --size 1350
		measure links --links 2 --kill $fault --warmup 1s --duration 1s --rate 100
	done
	gateway=(gateway --engine replica --warmup 300ms --duration 1s --in-flight)
	measure "${gateway[@]}" 16384
	measure "${gateway[@]}" 100
	measure "${gateway[@]}" 100 --kill sequencer
	measure "${gateway[@]}" 100 --during version
	measure "${gateway[@]}" 100 --follower hangs
done
measure failover-default --kill sequencer --rate 100 --duration 1s --engine corosync-knet
measure cpg-failover --suite cpg-failover --hosts 32 --duration 2s
for fault in cable switch ifdown; do
	measure links --links 2 --kill $fault --warmup 2s --duration 1s --rate 100 --engine corosync-knet
done

recording=$(echo "$scratch"/recording/*)
mv "$scratch/runs.csv" "$recording"
awk '!seen[$0]++' "$scratch/commands.txt" >"$recording/commands.txt"
sed -i "s|$scratch/||g" "$recording/environment.txt" "$scratch/report.html"
rm -rf bench/results/2*
mv "$recording" bench/results
cp "$scratch/report.html" docs
make figures
chromium --headless --no-sandbox --disable-gpu --disable-background-networking --hide-scrollbars \
	--user-data-dir="$scratch/chromium" --window-size=1000,850 --screenshot="$PWD/docs/report.png" \
	"file://$scratch/report.html" 2>/dev/null
if [ $status != 0 ]; then
	echo "record.sh: not all runs were right: see $scratch/log" >&2
	exit 1
fi
rm -r "$scratch"
