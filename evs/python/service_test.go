//go:build unix

package python

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"net/netip"
	"os"
	"sync"
	"time"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/internal/hub"
)

// numberer answers a command with its number and its text, and emits it with the topic number%2.
type numberer struct{ count uint64 }

func (n *numberer) Step(s *replica.Step, command []byte) []byte {
	if s.Cause != replica.Command {
		return nil
	}
	n.count++
	s.Emit(n.count%2, command)
	return fmt.Appendf(nil, "%d %s", n.count, command)
}

// query answers with the number of commands and the text of the query. It refuses "forbidden", and never answers "hang".
func (n *numberer) query(query []byte) func(io.Writer) error {
	if string(query) == "forbidden" {
		return nil
	}
	answer := fmt.Appendf(nil, "%d %s", n.count, query)
	if string(query) == "long" {
		answer = bytes.Repeat(answer, 1<<20)
	}
	return func(w io.Writer) error {
		if string(query) == "hang" {
			select {}
		}
		_, err := w.Write(answer)
		return err
	}
}

func (n *numberer) Apply([]byte) []byte        { return nil }
func (n *numberer) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(n.count) }
func (n *numberer) Restore(r io.Reader) error  { return json.NewDecoder(r).Decode(&n.count) }

// runService runs three replicas, and prints their ports as JSON. Then it ends the replica that each line of the standard input names.
func runService() {
	ctx := context.Background()
	https := httptest.NewTLSServer(nil) // only its certificate is needed
	https.Close()
	var ports struct {
		Plain, TLS  []string
		Certificate string
	}
	ports.Certificate = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: https.Certificate().Raw}))
	allow := func(m *numberer, c net.Conn) replica.Access {
		a := replica.AllowAll(c)
		a.Query = m.query
		a.Command = func(command []byte) bool { return !bytes.Equal(command, []byte("forbidden")) }
		return a
	}
	listen := func(list *[]string) net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		check(err)
		*list = append(*list, l.Addr().String())
		return l
	}
	network := new(hub.Hub)
	voters := []evs.ProcessorID{1, 2, 3}
	replicas := map[string]*replica.Replica{}
	var starts sync.WaitGroup
	for i, id := range voters {
		p, err := evs.New(evs.Config{
			ID: id, Multicast: netip.MustParseAddrPort("239.192.7.1:5500"), FailureTimeout: time.Minute,
			Expect: evs.Expected{IDs: voters}, StartTogether: true,
			Network: network.Open(netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(id)}), 5501), nil),
		})
		check(err)
		h, err := p.Handle(evs.HandleOptions{})
		check(err)
		m := &numberer{}
		allow := func(c net.Conn) replica.Access { return allow(m, c) }
		r, err := replica.Open(ctx, h, m, replica.Options{Name: "numberer", InMemory: true, Voters: voters, MinVersion: 1, MaxVersion: 1, KeepBytes: 12 << 20})
		check(err)
		starts.Go(func() { check(p.Start(ctx)) })
		replicas[fmt.Sprint(i)] = r
		go r.Serve(ctx, listen(&ports.Plain), allow)
		go r.Serve(ctx, tls.NewListener(listen(&ports.TLS), &tls.Config{Certificates: https.TLS.Certificates}), allow)
	}
	starts.Wait()
	check(json.NewEncoder(os.Stdout).Encode(ports))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		replicas[lines.Text()].Close()
	}
}
