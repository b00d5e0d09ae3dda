package contract

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

const group = "endings"

// A pair is two hosts on the loopback interface. The daemon of the receiving one runs all the time.
type pair struct {
	client             client
	command            []string // the sender's command, without the arguments of a trial
	cluster            string
	addresses          []netip.AddrPort
	sending, receiving *rig.Host
}

func newPair(t *testing.T, c client) *pair {
	p := &pair{client: c, command: c.build(t), addresses: testenv.FreePorts(t, "127.0.0.1", 2)}
	port := p.addresses[0].Port()
	p.cluster = fmt.Sprint("endings", port) // The name and the ID are a lock for the whole machine.
	hosts := rig.New(t, rig.Options{Hosts: 2, Layer: rig.Stampede(rig.Program(t))}).Hosts
	p.sending, p.receiving = hosts[0], hosts[1]
	for i, h := range hosts {
		h.Socket = h.Settings + ".socket"
		if c.corosync {
			totem := fmt.Sprintf("cluster_name: %s\ntoken: 60000\nsecauth: on\nkey: 0123456789abcdef\ninterface {\nmcastport: %d\n}", p.cluster, port)
			h.Configure(rig.CorosyncConf(totem, "", rig.CorosyncNode(1, "ring0_addr: 127.0.0.1")+rig.CorosyncNode(2, "ring0_addr: 127.0.0.2")))
		} else {
			h.Configure(fmt.Sprintf("cluster = %q\ninsecure = true\nexpect = [1, 2]\ndetect = '1m'\nbind = '%v'\npeers = ['%v', '%v']\n",
				p.cluster, p.addresses[i], p.addresses[0], p.addresses[1]))
		}
	}
	p.startDaemon(t, p.receiving, 0)
	return p
}

// startDaemon starts the daemon of a host, and waits for a configuration with so many members, or for 0 until it answers.
func (p *pair) startDaemon(t *testing.T, h *rig.Host, members int) {
	settings := "--config"
	if p.client.corosync {
		settings = "--corosync-conf"
	}
	h.Daemon = h.Spawn(rig.Program(t), "daemon", settings, h.Settings, "--id", strconv.Itoa(h.ID), "--daemon-socket", h.Socket)
	ask := []string{rig.Program(t), "wait", "--members", strconv.Itoa(members), "--timeout", "10s"}
	if members == 0 {
		ask = []string{rig.Program(t), "clients"}
	}
	rig.Await(t, "the daemon is ready", func() error {
		if h.Daemon.HasEnded() {
			t.Fatal("the daemon has ended")
		}
		_, err := h.Output(ask...)
		return err
	})
}

func (p *pair) startSendingDaemon(t *testing.T) { p.startDaemon(t, p.sending, 2) }

// awaitAlone waits until the receiving host has noticed that the other one has left.
func (p *pair) awaitAlone(t *testing.T) {
	rig.Await(t, "the receiving host is alone", func() error {
		var status struct{ Members []struct{} }
		text, err := p.receiving.Output(rig.Program(t), "members", "--json")
		if err == nil {
			err = json.Unmarshal([]byte(text), &status)
		}
		if err == nil && len(status.Members) != 1 {
			err = errors.New(text)
		}
		return err
	})
}

// awaitDeparture waits until the sending host's daemon has no client with a process ID.
func (p *pair) awaitDeparture(t *testing.T, pid int) {
	listed := regexp.MustCompile(fmt.Sprintf(`"pid": ?%d\b`, pid))
	rig.Until(t, "the daemon has noticed the program's end", func() bool {
		list, err := p.sending.Output(rig.Program(t), "clients", "--json")
		return err == nil && !listed.MatchString(list)
	})
}

// disconnect disconnects the client with a process ID from the sending host's daemon.
func (p *pair) disconnect(t *testing.T, pid int) error {
	var list struct{ Clients []struct{ ID, PID int } }
	text, err := p.sending.Output(rig.Program(t), "clients", "--json")
	testenv.Must(t, err)
	testenv.Must(t, json.Unmarshal([]byte(text), &list))
	for _, c := range list.Clients {
		if c.PID == pid {
			_, err := p.sending.Output(rig.Program(t), "disconnect", strconv.Itoa(c.ID))
			return err
		}
	}
	return fmt.Errorf("no client has pid %d: %s", pid, text)
}

// A receiver runs on the receiving host during one trial.
type receiver interface {
	awaitSendingHost(*testing.T) // waits until both hosts are in one configuration
	awaitEnd(*testing.T)         // waits until the sender has left, and fails the test if a message was wrong
	received(*testing.T) int
}

// label turns a buffer into the message with a number: its digits, and then blanks.
func label(buffer []byte, number int) []byte {
	copy(buffer, strconv.Itoa(number))
	return buffer
}

func blanks(size int) []byte { return bytes.Repeat([]byte{' '}, size) }

// A goReceiver is a handle of the test's process.
type goReceiver struct {
	count  atomic.Int64
	joined atomic.Bool // whether the sending host has been a member
	ended  chan error
}

func receiveWithGo(t *testing.T, p *pair, size int) receiver {
	ctx := testenv.Context(t)
	h, err := evs.Dial(ctx, p.receiving.Socket, evs.HandleOptions{WhenFull: evs.OverflowBlock})
	testenv.Must(t, err)
	testenv.Must(t, h.Join(ctx, evs.GroupNamed(group)))
	r := &goReceiver{ended: make(chan error, 1)}
	go func() {
		defer h.Close()
		r.ended <- r.receive(ctx, h, size)
	}()
	return r
}

// receive counts and checks messages until the sending processor has come and gone.
func (r *goReceiver) receive(ctx context.Context, h *evs.Handle, size int) error {
	want, events := blanks(size), make([]evs.Event, 64)
	var members []evs.Member // the members of the first configuration that has both hosts
	for {
		n, err := h.Receive(ctx, events)
		if err != nil {
			return err
		}
		for _, e := range events[:n] {
			switch {
			case e.Kind == evs.Deliver:
				next := int(r.count.Add(1))
				if !bytes.Equal(e.Payload, label(want, next)) {
					return fmt.Errorf("message %d has %d bytes, and begins with %.16q", next, len(e.Payload), e.Payload)
				}
			case e.Kind != evs.Regular:
			case members == nil && len(e.Config.Members) == 2:
				members = slices.Clone(e.Config.Members)
				r.joined.Store(true)
			case members != nil && !slices.Equal(members, e.Config.Members):
				return nil
			}
		}
	}
}

func (r *goReceiver) awaitSendingHost(t *testing.T) {
	rig.Until(t, "the sending host has joined", r.joined.Load)
}

func (r *goReceiver) awaitEnd(t *testing.T)   { testenv.Must(t, <-r.ended) }
func (r *goReceiver) received(*testing.T) int { return int(r.count.Load()) }

// A cpgReceiver is the program of libcpg, because only that library can join its groups.
type cpgReceiver struct{ *program }

func receiveWithCPG(t *testing.T, p *pair, size int) receiver {
	return cpgReceiver{spawn(t, p, p.receiving, trial{ending: "receive", size: size})}
}

func (cpgReceiver) awaitSendingHost(*testing.T) {} // The sender waits for the receiver.
func (r cpgReceiver) awaitEnd(t *testing.T)     { testenv.Must(t, r.Wait(t)) }
func (r cpgReceiver) received(t *testing.T) int { return r.count(t) }
