package main

import (
	"net"
	"os"
	"syscall"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) { rig.ExampleMain(m, main) }

// bootstrap starts three replicas, and returns the first one when it serves clients and has written to its log.
func bootstrap(t *testing.T) *rig.Process {
	start := rig.PrepareExample(t)
	first := start("1", "bootstrap")
	start("2", "bootstrap")
	start("3", "bootstrap")
	rig.Await(t, "the bootstrap", func() error {
		if _, err := os.Stat("reminders-1/snapshot-1"); err != nil {
			return err
		}
		conn, err := net.Dial("tcp", "127.0.0.1:7201")
		if err != nil {
			return err
		}
		return conn.Close()
	})
	start("1ms", "tea").Await(t, "tea")
	return first
}

func TestSIGTERMSealsTheLog(t *testing.T) {
	p := bootstrap(t)
	if _, err := os.Stat("reminders-1/log-2"); err == nil {
		t.Fatal("the file that a seal begins exists already")
	}
	p.Stop(t, syscall.SIGTERM)
	testenv.Must(t, p.Wait(t))
	_, err := os.Stat("reminders-1/log-2")
	testenv.Must(t, err)
}

func TestSIGTERMEndsAStartThatHangs(t *testing.T) {
	start := rig.PrepareExample(t)
	testenv.Must(t, os.Mkdir("reminders-1", 0o700))
	awaitHang := rig.BlockWriters(t, "reminders-1/lock")
	p := start("1")
	awaitHang()
	testenv.Must(t, p.Signal(syscall.SIGTERM))
	if err := p.Wait(t); p.Cmd.ProcessState.Exited() {
		t.Errorf("the program has exited with %v, want its end by the signal", err)
	}
}
