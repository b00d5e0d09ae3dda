# Runs the steps of .ci/run, and reports on them. A step is a function step_NAME, which ends at its first failure.
# shellcheck shell=bash

scratch=$(mktemp -d -t ciXXXXXX) # short, because the paths of sockets begin with it
chmod 755 "$scratch"
mkdir "$scratch/logs"
touch "$scratch"/{times,failed}
export RETRY_LOG=$scratch/retries
install -m 666 /dev/null "$RETRY_LOG"
worker= # the process group of the steps in the background

# run runs steps one after the other, also after a failure. Never call it in a condition: bash would ignore set -e.
run() {
	local name TIMEFORMAT
	for name; do
		printf '\n=== %s (at %d s)\n' "$name" $SECONDS
		TIMEFORMAT="$name $SECONDS %0R %0U %0S"
		set +e
		{ time (set -e && CI_STEP=$name "step_$name") 2>&1 | tee "$scratch/logs/$name"; } 2>>"$scratch/times"
		[ "${PIPESTATUS[0]}" = 0 ] || echo "$name" >>"$scratch/failed"
		set -e
	done
}

# background starts steps that get the CPU only when no other process wants it.
background() {
	set -m # for a process group
	(
		set +m
		chrt --idle --pid 0 $BASHPID
		GOGC=400 run "$@" # compilers allocate much, and memory is less scarce than CPU time
	) >"$scratch/background" 2>&1 </dev/null &
	worker=$!
	set +m
}

# await_background waits for those steps, and prints their output.
await_background() {
	local pid
	kill -CONT -- -"$worker" 2>/dev/null || true # the step real may have ended while it had stopped them
	for pid in $(pgrep -g "$worker"); do # or other programs on this machine could keep them waiting
		chrt --all-tasks --other --pid 0 "$pid" 2>/dev/null || true
	done
	wait "$worker" || echo background >>"$scratch/failed"
	worker=
	cat "$scratch/background"
}

# report prints the times, the retries and the failures, cleans up, and ends the script.
report() {
	local status=$? name
	set +e
	[ -z "$worker" ] || { kill -- -"$worker" && kill -CONT -- -"$worker" && wait "$worker"; } 2>/dev/null
	printf '\n%-12s %8s %8s %8s\n' step 'start, s' 'took, s' 'CPU, s'
	awk '{ printf "%-12s %8d %8d %8d\n", $1, $2, $3, $4 + $5 }' "$scratch/times"
	printf '\nfailed tries of tests that may try again: %d\n' "$(wc -l <"$RETRY_LOG")"
	cat "$RETRY_LOG"
	if [ -s "$scratch/unmarked" ]; then
		printf '\ntests of over two seconds without testenv.OnRequest:\n'
		cat "$scratch/unmarked"
	fi
	while read -r name; do
		status=1
		printf '\nFAILED: step %s\n' "$name"
		grep -saE '^\s*--- FAIL|^FAIL\s|^(panic|fatal error|SIG[A-Z]+|ThreadSanitizer):' "$scratch/logs/$name" || tail -n 5 "$scratch/logs/$name"
	done <"$scratch/failed"
	umount --lazy "$scratch/memory" 2>/dev/null
	rm -rf "$scratch"
	printf '\n.ci/run: %s %d s\n' "$([ $status = 0 ] && echo all steps passed in || echo FAILED after)" $SECONDS
	exit $status
}
trap report EXIT
trap 'exit 130' HUP INT TERM
