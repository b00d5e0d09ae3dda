package main

import (
	"encoding/json"
	"io"
	"net"
	"strings"
	"testing"

	"stampede/bench"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

func TestBenchRefusesMachinesThatAlreadyRunAServer(t *testing.T) {
	testenv.Long(t)
	needCorosync(t)
	compileQuickly(t)
	l := rig.Lab(t, 2, 1)
	var other io.Closer
	var err error
	testenv.Must(t, l.Hosts[1].Enter(func() { other, err = net.ListenPacket("udp4", ":5405") }))
	testenv.Must(t, err)
	defer other.Close()
	arg := brief("--on", l.Hosts[0].Namespace+","+l.Hosts[1].Namespace, "--launch", "ip netns exec {host}",
		"--program", program(t).Path, "--engine", "corosync-knet", "--rate", "100")
	var refused []bench.Result // The function results would report the expected failures as retries of this test.
	testenv.Must(t, json.Unmarshal([]byte(run(t, arg...).stdout), &refused))
	if r := refused[0]; !strings.Contains(r.Error, ":5405: bind: address already in use") {
		t.Errorf("the error is %q", r.Error)
	}
	other.Close()
	testenv.Must(t, results(t, arg...)[0].Wrong())
}
