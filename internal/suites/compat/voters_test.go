package compat

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/internal/testkit/testenv"
)

// testVoters adds two voters at the same time to a service in which a released replica and a present one vote. Afterwards a released
// replica that began with the first snapshot of another one votes, too, and all have the same log. Replicas and daemons
// of both versions meet in all four combinations.
func (r *release) testVoters(t *testing.T) {
	dir := t.TempDir()
	older, newer := r.buildKV(t)
	var addresses []string
	for _, port := range testenv.FreePorts(t, "127.0.0.1", 4) {
		addresses = append(addresses, port.String())
	}
	cluster := "voters " + addresses[0] // an ID may run only once on a host, in each cluster
	output(t, dir, r.older, "keygen", "key")
	socket := func(id int) string { return filepath.Join(dir, fmt.Sprint("socket", id)) }
	for i, program := range []string{r.newer, r.older, r.newer, r.older} {
		settings := filepath.Join(dir, fmt.Sprint(i+1, ".toml"))
		text := fmt.Sprintf("cluster = %q\nid = %d\nbind = %q\npeers = [\"%s\"]\nkey = \"key\"\ndetect = \"20s\"\n[daemon]\nsocket = %q\n",
			cluster, i+1, addresses[i], strings.Join(addresses, `", "`), socket(i+1))
		testenv.Must(t, os.WriteFile(settings, []byte(text), 0o600))
		start(t, program, "daemon", "--config", settings)
	}
	for i := range addresses {
		output(t, "", r.newer, "wait", "--members", "4", "--timeout", "3m", "--socket", socket(i+1))
	}
	count := 0
	replica := func(id int, program string) (increment func()) {
		p := start(t, program, "-daemon", socket(id), "-voters", "1,2", "-data", filepath.Join(dir, fmt.Sprint(id)), "-timeout", "5m", "-listen", "127.0.0.1:0")
		c := dialKV(t, p)
		in := bufio.NewReader(c)
		return func() {
			t.Helper()
			for count++; ; time.Sleep(100 * time.Millisecond) {
				fmt.Fprint(c, "INCR n\r\n")
				reply, err := in.ReadString('\n')
				if reply == fmt.Sprintf(":%d\r\n", count) {
					return
				}
				if !strings.HasPrefix(reply, "-CLUSTERDOWN") { // which has no effect
					t.Fatalf("replica %d replies %q, %v; want %d", id, reply, err, count)
				}
			}
		}
	}
	all := []func(){replica(1, newer), replica(2, older)}
	all[0]()
	all = append(all, replica(3, older), replica(4, newer))
	for _, increment := range all {
		increment()
	}
	var changes sync.WaitGroup
	for _, id := range []string{"3", "4"} {
		changes.Go(func() {
			if out, err := exec.Command(r.newer, "replica", "voters", "kv", "--add", id, "--timeout", "5m", "--socket", socket(1)).CombinedOutput(); err != nil {
				t.Errorf("--add %s: %v: %s", id, err, out)
			}
		})
	}
	changes.Wait()
	for range 20 { // so that the replicas compare their results
		for _, increment := range all {
			increment()
		}
	}
	if status := output(t, "", r.newer, "replica", "status", "kv", "--json", "--timeout", "5m", "--socket", socket(1)); strings.Count(strings.Join(strings.Fields(status), ""), `"voters":[1,2,3,4]`) != 1+len(all) {
		t.Errorf("not all replicas have the voters 1 to 4: %s", status)
	}
}
