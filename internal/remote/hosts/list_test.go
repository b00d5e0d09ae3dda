package hosts

import (
	"os"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestList(t *testing.T) {
	file := testenv.TempFile(t, "hosts.txt", "# rack 1\nnode[1-2]\n\n  login # the last\n")
	t.Chdir(t.TempDir())
	if err := os.Mkdir("node7", 0o777); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		"a":       "a",
		"a b , c": "a b c",
		"node7":   "node7", // not the directory
		testenv.TempFile(t, "open-mpi", "node1 slots=8\nnode2 slots = 8 max_slots=16\n"): "node1 node2",
		testenv.TempFile(t, "mpich", "node1:8\nfd00::8\n"):                               "node1 fd00::8",
		testenv.TempFile(t, "pbs", "node1\nnode1\nnode2\nnode1\n"):                       "node1 node2",
		testenv.TempFile(t, "windows", "\ufeffnode1\r\n\r\nnode2 \r\n"):                  "node1 node2",
		"a 16 b 16":            "a b",
		"a:8,b:8":              "a b",
		"a, b":                 "a b",
		"login,node[01-03,7]":  "login node01 node02 node03 node7",
		"r[1-2]n[1-2].example": "r1n1.example r1n2.example r2n1.example r2n2.example",
		"admin@10.0.0.[9-11]":  "admin@10.0.0.9 admin@10.0.0.10 admin@10.0.0.11",
		file:                   "node1 node2 login",
	} {
		if got, err := List(t.Context(), text, "auto"); err != nil || !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
	for text, want := range map[string]string{
		"":                   "lists no host",
		"a,,b":               "not the name",
		"-oProxyCommand=x":   "not the name",
		"node[1-3],node2":    "node2 is listed twice",
		"node[1-3":           "without its ]",
		"node[3-1]":          "not a range",
		"node[]":             "not a range",
		"node[1-99999999]":   "more than 10000 hosts",
		"n[1-9999]m[1-9999]": "more than",
		"/no/such/file":      "no such file",
	} {
		if got, err := List(t.Context(), text, "auto"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %d hosts, %v, want %q", text, len(got), err, want)
		}
	}
}

// A command of the user's own decides what the name of a host is.
func TestListForCustomLaunch(t *testing.T) {
	file := testenv.TempFile(t, "pods", "ns:pod\n/run/netns/a\nnode1:8\n")
	for text, want := range map[string]string{
		"ns:a,ns:b":               "ns:a ns:b",
		"localhost:220[1-2],me@b": "localhost:2201 localhost:2202 me@b",
		"app=web,101,2*a":         "app=web 101 2*a",
		"a,b.list":                "a b.list",
		"inventory,":              "inventory",
		file:                      "ns:pod /run/netns/a node1",
	} {
		if got, err := List(t.Context(), text, "enter {host}"); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
	if got, err := List(t.Context(), "a,-oProxyCommand=x", "ssh {host}"); err == nil {
		t.Errorf("an option is taken for a host: %q", got)
	}
}

func TestLaunch(t *testing.T) {
	t.Setenv("SLURM_JOB_ID", "")
	for way, want := range map[string]string{
		"auto":                      "ssh -T -o BatchMode=yes -o ConnectTimeout=10 node7",
		"kubectl exec -i {host} --": "kubectl exec -i node7 --",
	} {
		if got, err := Launch(way, "node7"); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s: %q, %v", way, got, err)
		}
	}
	if got, err := Launch("rsh", "node7"); err == nil {
		t.Errorf("%q", got)
	}
}
