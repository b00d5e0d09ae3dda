package fromraft

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"time"
	"unicode/utf8"

	"stampede/evs"
	"stampede/evs/replica"
)

const serviceName = "store"

var (
	errExists  = errors.New("the key exists")
	errNotText = errors.New("keys and values must be UTF-8: encode binary data, for example as base64")
)

// A node is the store on one host.
type node struct {
	processor *evs.Processor
	replica   *replica.Replica
	store     store
}

// network returns the settings of a processor in a cluster without IP multicast.
func network(id evs.ProcessorID, bind netip.AddrPort, peers []string, keyFile string) evs.Config {
	return evs.Config{
		ID:        id,      // a number from 1 on
		Bind:      bind,    // such as 0.0.0.0:5501
		PeerNames: peers,   // all hosts, such as "node1:5501"
		KeyFile:   keyFile, // from stampede keygen, the same at all hosts
	}
}

// open starts a node. founders lists all initial voters of a new service. It is nil once the service exists.
func open(ctx context.Context, config evs.Config, dir string, founders []evs.ProcessorID) (*node, error) {
	p, err := evs.New(config)
	if err != nil {
		return nil, err
	}
	h, err := p.Handle(evs.HandleOptions{})
	if err != nil {
		return nil, errors.Join(err, p.Close())
	}
	s := store{}
	r, err := replica.Open(ctx, h, s, replica.Options{Name: serviceName, Dir: dir, Voters: founders})
	if err != nil {
		return nil, errors.Join(err, p.Close())
	}
	if err := p.Start(ctx); err != nil {
		return nil, errors.Join(err, r.Close(), p.Close())
	}
	return &node{processor: p, replica: r, store: s}, nil
}

// run waits until ctx or the replica ends, and closes the node. It returns the reason if the replica has ended by itself.
func (n *node) run(ctx context.Context) error {
	err := n.replica.Wait(ctx)
	if !errors.Is(err, replica.ErrClosed) {
		err = nil // The program was told to end.
	}
	leaving, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return errors.Join(err, n.close(leaving))
}

// close ends the node. It leaves the cluster, so that the others need not wait for the failure timeout.
// It needs a context that is still live, because Leave drops queued messages once ctx has ended.
func (n *node) close(ctx context.Context) error {
	return errors.Join(n.replica.Close(), n.processor.Leave(ctx))
}

// create gives a key a value, or returns errExists.
func (n *node) create(ctx context.Context, key, value string) error {
	if !utf8.ValidString(key) || !utf8.ValidString(value) {
		return errNotText // JSON would silently change them.
	}
	data, err := json.Marshal(command{key, value})
	if err != nil {
		return err
	}
	result, err := n.replica.Do(ctx, data)
	if err != nil {
		return err // After replica.ErrUnknown, the command may still take effect.
	}
	switch string(result) {
	case created:
		return nil
	case exists:
		return errExists
	}
	return fmt.Errorf("the command is %s", result)
}

// get returns the value of a key. It sees every command that any node has answered.
func (n *node) get(ctx context.Context, key string) (value string, err error) {
	err = n.replica.Read(ctx, func() { value = n.store[key] })
	return value, err
}

// join adds a node to the voters. The node must already be running.
func (n *node) join(ctx context.Context, id evs.ProcessorID) error {
	return n.replica.ChangeVoters(ctx, []evs.ProcessorID{id}, nil)
}

// remove removes a node from the voters. The node need not be running.
func (n *node) remove(ctx context.Context, id evs.ProcessorID) error {
	return n.replica.ChangeVoters(ctx, nil, []evs.ProcessorID{id})
}

// runOnce calls job at no more than one of the nodes that pass the same name.
func (n *node) runOnce(ctx context.Context, name string, job func()) error {
	err := n.create(ctx, "jobs/"+name, "taken")
	if errors.Is(err, errExists) {
		return nil // Another node was first.
	}
	if err != nil {
		return err
	}
	job()
	return nil
}

// importState fills an empty directory with a state that store.Restore can read. The node that opens the directory is
// the only voter. Call it at one host only.
func importState(state []byte, dir string, id evs.ProcessorID) error {
	var backup bytes.Buffer
	if err := replica.NewBackup(&backup, serviceName, bytes.NewReader(state), int64(len(state))); err != nil {
		return err
	}
	return replica.RestoreBackup(&backup, dir, serviceName, id)
}
