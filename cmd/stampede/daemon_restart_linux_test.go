package main

import (
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/daemon/conf"
	"stampede/internal/testkit/testenv"
)

// ownKeys need a restart, and may differ among the hosts meanwhile.
var ownKeys = strings.Fields(`id start-together bind interface ttl dscp peers mtu socket gso gro gso-runt wait busy-poll cpus receive-batch
	receive-buffer history reassembly window send-queue compress fixed-sequencer keep-warm crash-notice join-interval heartbeat beacon`)

func TestEachSettingIsKnownToBeSharedOrNot(t *testing.T) {
	for key := range startValues(conf.New()) {
		isOwn := slices.Contains(ownKeys, key) || key == userKey || strings.HasPrefix(key, "daemon.")
		if isShared := daemon.AdviseRestart([]string{key}, false) != ""; isOwn == isShared {
			t.Errorf("%s must be either in ownKeys or in sharedKeys of package daemon", key)
		}
	}
}

func TestAnotherMulticastAddressLeavesAllLinks(t *testing.T) {
	old, next := netip.MustParseAddrPort("239.192.7.1:5500"), netip.MustParseAddrPort("239.192.7.2:5500")
	s := daemon.Status{Network: daemon.Network{Group: old.String()}, Links: make([]evs.LinkState, 1)}
	s.Configuration.Members = make([]evs.Member, 2)
	if !leavesAllLinks(&evs.Config{Multicast: next}, &s) {
		t.Error("a new address goes unnoticed")
	}
	if leavesAllLinks(&evs.Config{Multicast: old}, &s) || leavesAllLinks(&evs.Config{Multicast: next, Links: []evs.Link{{Multicast: old}}}, &s) {
		t.Error("an address that stays goes unnoticed")
	}
}

func TestChangeOfASharedSettingAsksToStopAllHosts(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	dir, ports := t.TempDir(), testenv.FreePorts(t, "127.0.0.1", 4)
	write := func(id, first int, line string) (flags []string) {
		path := fmt.Sprint(dir, "/", id)
		text := fmt.Sprintf("id = %d\ncluster = 'c%d'\ndetect = '60s'\nexpect = 2\nbind = '%v'\npeers = ['%v', '%v']\n%s\n[daemon]\nsocket = '%s'\n",
			id, ports[0].Port(), ports[first+id-1], ports[first], ports[first+1], line, path)
		testenv.Must(t, os.WriteFile(path+".toml", []byte(text), 0o600))
		return []string{"--config", path + ".toml"}
	}
	first := watch(t, program(t, append([]string{"daemon"}, write(1, 0, "")...)...))
	watch(t, program(t, append([]string{"daemon"}, write(2, 0, "")...)...))
	first.await(t, "kind=regular", "members=2")
	check := []string{"config", "check", "--config", dir + "/1.toml"}
	reload, status := []string{"reload", "--socket", dir + "/1"}, []string{"status", "--socket", dir + "/1"}
	want := func(stopAll bool, commands ...[]string) {
		t.Helper()
		for _, args := range commands {
			o := run(t, args...)
			if text := strings.Join(strings.Fields(o.stdout+o.stderr), " "); strings.Contains(text, "all hosts before you start any") != stopAll {
				t.Errorf("%v: %s", args, text)
			}
		}
	}
	write(1, 0, "mtu = 1400")
	want(false, check, reload, status)
	write(1, 0, "max-message = 100000")
	want(true, check, reload, status)
	first.await(t, "level=WARN", "agree on max-message", "if the other hosts already run with the new value")
	if o := run(t, reload...); !strings.Contains(o.stdout, "stop all hosts first") {
		t.Errorf("the standard output asks for a restart of one host: %s", o.stdout)
	}
	write(1, 2, "") // other ports
	want(true, check, reload, status)
}
