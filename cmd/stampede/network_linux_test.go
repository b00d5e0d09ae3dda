package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stampede/internal/diagnose/fabric"
	"stampede/internal/lab"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// networkLab returns a lab of four hosts, and the arguments that name them.
func networkLab(t *testing.T) (l *lab.Lab, names, arg []string) {
	needLab(t)
	l = rig.Lab(t, 4, 1)
	for _, h := range l.Hosts {
		names = append(names, h.Namespace)
	}
	return l, names, []string{"--launch", "ip netns exec {host}", "--json", "-", "--on"}
}

// A host that cannot be reached is the first finding, but no bad host, and the others are tested.
func TestNetworkWithDeadHost(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	_, names, arg := networkLab(t)
	arg = append(arg, "no-such-namespace,"+names[0]+","+names[1])
	dir := t.TempDir()
	page, bad := filepath.Join(dir, "report.html"), filepath.Join(dir, "bad.txt")
	o := run(t, append([]string{"network", "--report", page, "--bad-hosts", bad}, arg...)...)
	var r fabric.Result
	if err := json.Unmarshal([]byte(o.stdout), &r); err != nil || o.status != networkFault || len(r.Hosts) != 2 || len(r.Findings) != 1 {
		t.Fatalf("%v, status %d: %s", err, o.status, o.stderr)
	}
	if r.Time.IsZero() || r.Version == "" || !strings.HasPrefix(r.Command, "stampede network") || r.Hosts[0].Speed == 0 {
		t.Errorf("%v, %q, %q, %+v", r.Time, r.Version, r.Command, r.Hosts[0])
	}
	if text, err := os.ReadFile(page); err != nil || !strings.Contains(string(text), "Multicast lost") {
		t.Errorf("the page: %v, %.200s", err, text)
	}
	if text, err := os.ReadFile(bad); err != nil || len(text) > 0 {
		t.Errorf("bad hosts: %v, %q", err, text)
	}
}

// The test names the third host if it has a fault, and nobody else.
func TestNetworkNamesTheHost(t *testing.T) {
	testenv.Long(t)
	testenv.NeedCommand(t, "nft", "ethtool", "tc")
	const (
		arriving = "nft 'add table netdev f; add chain netdev f in { type filter hook ingress device eth0 priority 0; }; add rule netdev f in %s'"
		shaped   = "tc qdisc replace dev eth0 root tbf rate %dmbit burst 128k limit 4m"
	)
	for topic, c := range map[string]struct{ all, third string }{
		"loss":       {"", fmt.Sprintf(arriving, "meta protocol ip numgen random mod 1000 < 1 drop")},
		"silence":    {"", fmt.Sprintf(arriving, "udp dport 1024-65535 drop")},
		"length":     {"", "ip link set eth0 mtu 1400"},
		"duplicates": {"", "nft 'add table ip f; add chain ip f out { type filter hook output priority 0; }; add rule ip f out meta l4proto udp meta mark 0 meta mark set 1 dup to ip daddr device eth0'"},
		"slow":       {fmt.Sprintf(shaped, 500), fmt.Sprintf(shaped, 200)},
		// Otherwise no checksum is computed between namespaces.
		"damage": {"ethtool -K eth0 tx off", fmt.Sprintf(arriving, "ip protocol udp numgen random mod 100 < 3 udp checksum set 0x1234")},
	} {
		t.Run(topic, func(t *testing.T) {
			l, names, arg := networkLab(t)
			for i := range l.Hosts {
				testenv.Must(t, l.Hosts[i].Command(t.Context(), "sh", "-c", c.all).Run())
			}
			testenv.Must(t, l.Hosts[2].Command(t.Context(), "sh", "-c", c.third).Run())
			o := run(t, append(append([]string{"network", "--streams", "0"}, arg...), strings.Join(names, ","))...)
			var r fabric.Result
			if err := json.Unmarshal([]byte(o.stdout), &r); err != nil || o.status != networkFault ||
				len(r.Findings) != 1 || r.Findings[0].Topic != topic || strings.Join(r.BadHosts(), " ") != names[2] {
				t.Errorf("%v, status %d: %s", err, o.status, o.stderr)
			}
		})
	}
}

// The address is on a bridge, as on a host of virtual machines, and a guest starts and stops all the time.
func TestNetworkIgnoresGuests(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	l, names, arg := networkLab(t)
	host := &l.Hosts[1]
	testenv.Must(t, host.Command(t.Context(), "sh", "-ec", `address=$(ip -4 -br address show eth0 | { read -r _ _ a _; echo $a; })
		ip link add br0 up type bridge mcast_snooping 0; ip address flush eth0; ip link set eth0 master br0; ip address add $address dev br0
		ip link add guest up master br0 type veth peer name inside`).Run())
	guest := host.Command(t.Context(), "sh", "-c", "while ip link set inside up && sleep 0.2 && ip link set inside down; do sleep 0.2; done")
	rig.Spawn(t, guest)
	o := run(t, append(append([]string{"network", "--streams", "0", "--flows", "1"}, arg...), names[0]+","+names[1])...)
	var r fabric.Result
	if err := json.Unmarshal([]byte(o.stdout), &r); err != nil || len(r.Hosts) != 2 || r.Hosts[1].Flaps != 0 || strings.Join(r.Hosts[1].Ports, " ") != "eth0" {
		t.Errorf("%v, status %d: %s", err, o.status, o.stderr)
	}
}

func TestNetworkRefuses(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	wantRefused(t, "network", wrongUsage, map[string]string{
		"":                            "name the hosts",
		"a b":                         "the hosts follow --on",
		"--on a":                      "at least two",
		"--lab --speed 25":            "like 25G",
		"--lab --speed 3GB":           "like 25G",
		"--lab --flows 65":            "--flows 65",
		"--lab --streams -1":          "--streams -1",
		"--lab --port 65535":          "--port 65535",
		"--lab --for -1h":             "--for -1h",
		"--lab --long --no-multicast": "it tests multicast",
	})
	wantRefused(t, "network", failed, map[string]string{
		"--on a,b --launch /no/such/{host}":                         "fewer than two hosts",
		"--on a,b --launch /no/such/{host} --bad-hosts /dev/null/x": "bad-hosts",
	})
}

func TestNetworkRefusesHostsAndFiles(t *testing.T) {
	t.Parallel()
	limits := testenv.TempFile(t, "limits.toml", "los = 1\n")
	null := testenv.TempFile(t, "null.json", "null\n")
	wantRefused(t, "network", wrongUsage, map[string]string{
		"--lab --hosts 1":           "at least two",
		"--on a,a":                  "--on: a is listed twice",
		"--on a --launch x":         "no {host}",
		"--launch ssh":              "--launch without --on",
		"--on a,b --lab":            "either",
		"--on a,b --hosts 3":        "--hosts 3 with 2 machines",
		"--lab --ip 5":              "--ip 5",
		"--lab --limits " + limits:  "unknown: los",
		"--lab --against " + limits: "is not the --json of",
		"--lab --against " + null:   "is not the --json of",
		"--lab --long 20m":          "--long=20m",
		"--lab --long=-5s":          "--long -5s",
	})
}
