package machines

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

var kernels = flag.String("kernels", "", "run the tests, on these of the kernels 6.1 and 6.12, with commas")

func TestOnMachines(t *testing.T) {
	if *kernels == "" {
		t.Skip("takes long: run it with -kernels 6.1,6.12")
	}
	if os.Geteuid() != 0 {
		t.Fatal("needs root")
	}
	image, share := makeImage(t), makeShare(t)
	for kernel := range strings.SplitSeq(*kernels, ",") {
		t.Run(kernel, func(t *testing.T) {
			_, err := os.Stat(image + "/vmlinuz-" + kernel)
			testenv.Must(t, err)
			s := newSite(t, kernel, image, share)
			for _, card := range []struct{ driver, name string }{{"virtio", "eth0"}, {"e1000e", "eth2"}, {"vmxnet3", "eth3"}} {
				for _, kind := range []string{"ring", "raw", "udp"} {
					t.Run(card.driver+"-"+kind, func(t *testing.T) { s.daemonsUseTheirSocket(t, card.name, kind) })
				}
			}
			for _, kind := range []string{"ring", "raw", "udp"} {
				t.Run("bond-"+kind, func(t *testing.T) { s.bondSurvivesItsActiveCard(t, kind) })
			}
			t.Run("sock", s.sockTestsPass)
			t.Run("stacks", s.batchesSurviveDeviceStacks)
			t.Run("check", s.driversAcceptTheAdviceOfCheck)
			t.Run("power-cut", s.replicasSurviveAPowerCut)
			t.Run("gfs2-death", s.gfs2SurvivesALockHolder)
			t.Run("gfs2-cable", s.gfs2SurvivesACable)
			t.Run("sbd", s.sbdResetsOnlyAHungHost)
		})
	}
}

func (s *site) sockTestsPass(t *testing.T) {
	s.use(t, 1)[0].run(t, "modprobe tun; sock.test")
}

// exchange sends short and long messages from all machines, and checks that all receive them in one order.
func exchange(t *testing.T, all []*machine) {
	t.Helper()
	run(t, all, "stampede recv --count 60 --raw --timeout 5m g >/run/part && mv /run/part /run/received & stampede wait --timeout 5m g")
	sums := run(t, all, `for n in {1..10}; do echo $ID $n; printf '%20000d\n' $ID$n; done | stampede send -g g --lines --timeout 5m
		await test -e /run/received; md5sum </run/received; rm /run/received`)
	if sums[0] != sums[1] || sums[0] != sums[2] {
		t.Fatalf("the machines have received different messages: %q", sums)
	}
}

func (s *site) daemonsUseTheirSocket(t *testing.T, card, kind string) {
	all := s.use(t, 3)
	run(t, all, "address "+card+"; daemon "+kind)
	exchange(t, all)
	wantSocket(t, all, kind)
}

// wantSocket checks by the kernel's counters and by the daemons' status that they use a kind of socket.
func wantSocket(t *testing.T, all []*machine, kind string) {
	t.Helper()
	run(t, all, "has_socket stampede "+kind)
	const pings = 200
	var sent, received int
	_, err := fmt.Sscan(all[1].run(t, fmt.Sprintf(`out=$(counter UdpOutDatagrams) in=$(counter UdpInDatagrams)
		stampede ping --count %d --guarantee agreed --interval 40ms --within 1m >/dev/null
		echo $(($(counter UdpOutDatagrams) - out)) $(($(counter UdpInDatagrams) - in))`, pings)), &sent, &received)
	testenv.Must(t, err)
	t.Logf("during %d round trips, UDP has sent %d datagrams and received %d", pings, sent, received)
	// On a busy host several pings share a datagram, and membership datagrams always go by UDP.
	if kind == "ring" && max(sent, received) > pings/5 || kind == "udp" && min(sent, received) <= pings/5 {
		t.Errorf("that does not fit socket = %q", kind)
	}
	run(t, all, "if prints 'not in effect|by UDP' stampede status --json; then false; fi")
}

func (s *site) bondSurvivesItsActiveCard(t *testing.T, kind string) {
	all := s.use(t, 3)
	run(t, all, `ip -batch - <<<'link add bond type bond mode active-backup miimon 100
		link set eth0 master bond
		link set eth1 master bond
		link add bridge0 up type bridge mcast_snooping 0
		link set bond up master bridge0
		link add vlan5 link bridge0 type vlan id 5'
		address vlan5; daemon `+kind)
	exchange(t, all)
	wantSocket(t, all, kind)
	const configuration, activeCard = "stampede status | grep ^configuration", "cat /sys/class/net/bond/bonding/active_slave"
	before, active := all[0].run(t, configuration), all[0].run(t, activeCard)
	all[0].plug(t, active, false)
	defer all[0].plug(t, active, true)
	all[0].run(t, "await prints 'eth[^"+active[3:]+"]' "+activeCard)
	exchange(t, all)
	wantSocket(t, all, kind)
	if after := all[0].run(t, configuration); after != before {
		t.Errorf("the members have changed: %s, then %s", before, after)
	}
}
