package netif

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

func TestPorts(t *testing.T) {
	files := fstest.MapFS{}
	for entry := range strings.FieldsSeq(`
		eno1/device eno1/speed=1000  eno2/device eno2/speed=1000  eno3/device eno3/speed=25000 eno3/carrier=0
		bond0/lower_eno1 bond0/lower_eno2 bond0/speed=2000  bond0.5/lower_bond0 bond0.5/speed=2000
		vnet0/speed=10000  vf0/device vf0/phys_port_name=pf0vf0 vf0/speed=100000  eth0/speed=10000  veth7/speed=10000
		br0/bridge br0/speed=100000 br0/lower_bond0.5 br0/lower_vnet0 br0/lower_vf0 br0/lower_eno3 br0/lower_eth0
		br0.7/lower_br0 br0.7/speed=100000
		docker0/bridge docker0/speed=10000 docker0/lower_veth7
		br1/bridge br1/lower_eth0 br1/lower_veth7
		hv0/device hv0/speed=50000 hv0/lower_eno1`) {
		name, text, _ := strings.Cut(entry, "=")
		files[name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	tree := Tree{FS: files}
	for _, c := range []struct {
		device, ports, stack string
		mbps                 uint64
	}{
		{"eno1", "eno1", "eno1", 1000},
		{"eth0", "eth0", "eth0", 10000},
		{"bond0.5", "eno1 eno2", "bond0.5 bond0 eno1 eno2", 2000},
		{"br0", "eno1 eno2 eno3", "br0 bond0.5 bond0 eno1 eno2 eno3", 2000},
		{"br0.7", "eno1 eno2 eno3", "br0.7 br0 bond0.5 bond0 eno1 eno2 eno3", 2000},
		{"docker0", "", "docker0", 0},
		{"br1", "eth0", "br1 eth0", 10000},
		{"hv0", "hv0", "hv0 eno1", 50000},
	} {
		ports, stack := strings.Join(tree.Ports(c.device), " "), strings.Join(tree.Stack(c.device), " ")
		if mbps := tree.Mbps(c.device); ports != c.ports || stack != c.stack || mbps != c.mbps {
			t.Errorf("%s: ports %q, stack %q, %d Mb/s", c.device, ports, stack, mbps)
		}
	}
}

func TestBridgeWithManyGuestsIsReadRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := fstest.MapFS{"br0/bridge": {}, "br0/lower_eth0": {}}
		for i := range 100 {
			files[fmt.Sprint("br0/lower_tap", i)] = &fstest.MapFile{}
		}
		tree := Tree{files, new(sync.Map)}
		for i, want := range []string{"eth0", "eth0", "eth0 eth1"} {
			if got := strings.Join(tree.Ports("br0"), " "); got != want {
				t.Errorf("call %d: got %q, want %q", i, got, want)
			}
			files["br0/lower_eth1"] = &fstest.MapFile{}
			time.Sleep(30 * time.Second)
		}
	})
}
