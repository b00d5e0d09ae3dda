package hosts

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// hostFiles all stand for node1 and node2.
var hostFiles = map[string]string{
	"one line":              "node1 node2\n",
	"names in rows":         "node1 node2\nnode2 node1\n",
	"LSF":                   "node1 16\nnode2 16\n",
	"LSF on one line":       "node1 16 node2 8\n",
	"LSF affinity":          "node1 0,1,2 0 2\nnode2 3 1 2\n",
	"LSF bjobs":             "16*node1\n16*node2\n",
	"Grid Engine":           "node1 16 all.q@node1 UNDEFINED\nnode2 16 all.q@node2 0,0:0,1\n",
	"MPICH":                 "node1:4 ifhn=node1-ib\nnode2:4:binding=user:0,1\n",
	"Open MPI":              "node1 slots=4 max-slots=8\nnode2 slots = 4\n",
	"Open MPI --host":       "node1:4,node2:4\n",
	"PBS":                   "node1\nnode1\nnode2\nnode2\n",
	"Torque":                "node1 np=16 gpus=2 bigmem\nnode2 np=16\n",
	"pdsh":                  "node[1-2]\n",
	"slurm.conf":            "ClusterName=x\nSlurmctldHost=head\nNodeName=DEFAULT CPUs=4\nnodename=node[1-2] \\\n CPUs=16\nNodeName=new1 State=FUTURE\nPartitionName=all Nodes=ALL\n",
	"slurm.conf, continued": "NodeName=node1,\\\nnode2 CPUs=4\nNodeName=new1 \\\n State=FUTURE\n",
	"slurm.conf, defaults":  "NodeName=DEFAULT State=FUTURE\nNodeName=new1\nNodeName=node1 State=IDLE\nNodeName=DEFAULT State=UNKNOWN\nNodeName=node2\nNodeName=DEFAULT State=FUTURE\nNodeName=new2\n",
	"Ansible, odd values":   "node1 motd=\"a b # c\" tags=[\"a\", \"b\"]\n[web]\nnode2 x={{ y }}\nnode1 ; again\n",
	"Torque on one line":    "node1 np=4 node2 np=4\n",
	"Ansible":               "; all\n[web]\nnode1 ansible_user=root motd=\"a b\"\n[db]\nnode[1:2]:22\n[db:vars]\nntp=a\n[all:children]\nweb\ndb\n",
	"ansible --list-hosts":  "  hosts (2):\n    node1\n    node2\n",
	"/etc/hosts":            "127.0.0.1 localhost\n127.0.1.1 me\n::1 localhost ip6-localhost\nfe00::0 ip6-localnet\nff02::1 ip6-allnodes\n10.0.0.1\tnode1 n1\nfd00::2 node2\n",
}

func TestHostFiles(t *testing.T) {
	for format, text := range hostFiles {
		if got, err := parseFile("f", text, false); err != nil || strings.Join(got, " ") != "node1 node2" {
			t.Errorf("%s: %q, %v", format, got, err)
		}
	}
	for text, want := range map[string]string{
		"db-[a:c]\nn[01:05:2]\n":     "db-a db-b db-c n01 n03 n05",
		"10.0.0.1 10.0.0.2\n":        "10.0.0.1 10.0.0.2",
		"login node1\n":              "login node1",
		"login node1\nnode2 node3\n": "login node1 node2 node3",
		"alpha beta\ngamma delta\n":  "alpha beta gamma delta",
		"cpu[1-2] gpu1\nlogin\n":     "cpu1 cpu2 gpu1 login",
		"10.0.0.1 node2\n":           "10.0.0.1 node2",
		"10.0.0.1 16\n10.0.0.2 16\n": "10.0.0.1 10.0.0.2",
		"a\n101\nssh://me@b:2222\n":  "a 101 ssh://me@b:2222",
		"101\n102\n":                 "101 102",
		"pod/a\nroot@fd00::1\nb,":    "pod/a root@fd00::1 b",
	} {
		if got, err := parseFile("f", text, false); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}

func TestHostFilesThatAreRefused(t *testing.T) {
	testenv.NotShort(t)
	numbered := func(format string, n int) string {
		var text strings.Builder
		for i := range n {
			fmt.Fprintf(&text, format, i)
		}
		return text.String()
	}
	for _, c := range []struct{ text, want string }{
		{"# Ansible\nall:\n  hosts:\n    node1:\n", `f:2: "all:" looks like YAML`},
		{"node1 # first\rnode2\r", "lone CR"},
		{"NodeName=node1\nInclude nodes.conf\n", "f:2: "},
		{"SwitchName=s0 Nodes=node[1-2]\n", "f:1: "},
		{"PartitionName=all Nodes=ALL\n", "f:1: "},
		{"rank 0=node1 slot=1\n", "f:1: "},
		{"node1 compute\nnode2 compute\n", "f:1: "},
		{"node1 rack1\nnode2 rack2\n", "f:1: "},
		{"name,ip\nnode1,10.0.0.1\n", "f:1: "},
		{"NODELIST\nnode1\n", "f:1: "},
		{"node1\n^node2\n", "f:2: "},
		{"alpha up\nbeta up\n", "f:1: "},
		{"NAME STATUS\nalpha Ready\n", "f:1: "},
		{"node1\n10.0.0.2 node2\n", "f:2: "},
		{"Begin Host\nnode1 ! ! 1\nEnd Host\n", "f:1: "},
		{"Host node1\n  HostName 10.0.0.1\n", "f:1: "},
		{"batch up infinite 2 idle node[1-2]\n", `f:1: "2" is not the name`},
		{"16 node1\n", `f:1: "16" is not the name`},
		{"node1,16\n", `f:1: "16" is not the name`},
		{"node1\n-node2\n", "f:2: "},
		{"node1\n10.0.0.0/24\n", "f:2: "},
		{"node1\nnode{2..3}\n", "f:2: "},
		{`{"hosts": ["node1"]}`, "f:1: "},
		{"\x1f\x8b\x08", "unpack it"},
		{"[empty]\n", "lists no host"},

		{numbered("r%dn[1-9999]\n", 9000), "f:2: the list has more than 10000 hosts"},
		{numbered("n%d\n", MaxListed+1), "f:10001: the list has more than 10000 hosts"},
		{numbered("n[1-9999] slots=%d\n", 9000), "f:11: the lines and ranges stand for more than 100000"},
		{strings.Repeat("a,b,", maxExpanded), "more than 100000 names"},
		{numbered("n slots=%d\n", maxLines+1), "more than 100000 different lines"},
		{"n[1-999999999999999999]", "more than 10000 hosts"},
		{"n" + strings.Repeat("[1]", 100_000), "longer than 253 bytes"},
		{strings.Repeat("n", 100_000) + "[1-9999]", "longer than 253 bytes"},
		{strings.Repeat("n ", maxLineBytes), "longer than 1048576 bytes"},
	} {
		if got, err := parseFile("f", c.text, true); err == nil || !strings.Contains(err.Error(), c.want) || len(err.Error()) > 250 {
			t.Errorf("%.50q: %.5q, %.300v, want %q", c.text, got, err, c.want)
		}
	}
}

func TestMissingFileIsNoHost(t *testing.T) {
	t.Chdir(t.TempDir())
	testenv.Must(t, os.Mkdir("inventory", 0o777))
	for text, want := range map[string]string{
		"hosts.txt": "no such file", "hostfile": "no such file", "slurm.conf": "no such file", "etc/nodes": "no such file",
		"inventory": "is a directory", "./inventory": "is a directory",
	} {
		if got, err := List(t.Context(), text, "auto"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %q, %v", text, got, err)
		}
	}
}

func FuzzHostFile(f *testing.F) {
	for _, text := range hostFiles {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		names, err := parseFile("f", text, false)
		if err == nil && (len(names) == 0 || len(names) > MaxListed) {
			t.Errorf("%d hosts", len(names))
		}
		for _, name := range names {
			if name == "" || len(name) > maxNameBytes || name[0] == '-' || strings.ContainsAny(name, " \t\n,[]=;$") {
				t.Errorf("the name %q", name)
			}
		}
	})
}
