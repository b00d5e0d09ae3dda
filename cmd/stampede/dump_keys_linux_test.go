package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// The capture begins beside a lone daemon, and has the arrival of a second one. The first daemon's salts open all of it,
// also after both configurations have ended.
func TestDumpOpensALateCapture(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	dir := t.TempDir()
	text := inNamespace(t, `
ip link set lo up multicast on && ip route add 239.0.0.0/8 dev lo && cd "$1" || exit
export XDG_RUNTIME_DIR=$1 XDG_STATE_HOME=$1
umask 022
"$0" keygen key >/dev/null
daemon() { exec "$0" daemon --id $1 --bind 127.0.0.1:550$1 --multicast 239.192.7.1:5500 --detect 1m --key key --daemon-socket $PWD/s$1 >log$1 2>&1; }
send() { "$0" send --socket s1 --group news --wait $1 || exit; }
record() { until grep -q $1 live.pcap.new 2>/dev/null; do send $1; sleep 0.1; done; }
daemon 1 &
"$0" wait --socket s1 --timeout 5m || exit
"$0" dump --live lo --write sealed.pcap 2>/dev/null &
sealed=$!
until [ "$(wc -l </proc/net/packet)" -gt 1 ]; do sleep 0.1; done
"$0" dump --live lo --key key --socket s1 --write live.pcap &
live=$!
record alone-payload
daemon 2 &
"$0" wait --socket s1 --members 2 --timeout 5m || exit
record together-payload
"$0" leave --socket s2 >/dev/null
record again-payload
size=$(wc -c <sealed.pcap.new)
until [ $(wc -c <sealed.pcap.new) -gt $((size + 2000)) ]; do send more; done
kill $sealed $live
wait $sealed
wait $live; echo "live: $?"
"$0" dump --key key --socket s1 --write clear.pcap sealed.pcap; echo "with the daemon: $?"
"$0" dump --key key --socket s1 --write - sealed.pcap >redirected.pcap
"$0" dump --key key --socket none --write partly.pcap sealed.pcap; echo "without: $?"
"$0" dump --key key --socket none --corpus seeds --raw sealed.pcap
`, dir)
	for _, want := range []string{"live: 0\n", "with the daemon: 0\n", "without: 1\n", " datagrams stay encrypted; ", "a program's admin socket with --socket", "to test the kernel\n"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in\n%s", want, text)
		}
	}
	read := func(path string) string {
		if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
			t.Fatalf("%s: %v, %v", path, info, err)
		}
		b, err := os.ReadFile(path)
		testenv.Must(t, err)
		return string(b)
	}
	for name, isClear := range map[string]bool{"sealed.pcap": false, "live.pcap": true, "clear.pcap": true, "redirected.pcap": true} {
		path := filepath.Join(dir, name)
		for _, payload := range []string{"alone-payload", "together-payload", "again-payload"} {
			if strings.Contains(read(path), payload) != isClear {
				t.Errorf("%s has %s: %v", name, payload, !isClear)
			}
		}
		if o := run(t, "dump", "--json", path); isClear && strings.Count(o.stdout, `"verdict":"ok"`) != strings.Count(o.stdout, "\n") {
			t.Errorf("%s has datagrams that are not valid:\n%s", name, o.stdout)
		}
	}
	seeds, _ := filepath.Glob(filepath.Join(dir, "seeds", "*"))
	for _, path := range seeds {
		if o := run(t, "dump", "--json", path); read(path)[0] != 1 || !strings.Contains(o.stdout, `"verdict":"ok"`) {
			t.Errorf("%s is no bare and clear datagram: %+v", path, o)
		}
	}
	if len(seeds) == 0 {
		t.Error("there are no seeds")
	}
}
