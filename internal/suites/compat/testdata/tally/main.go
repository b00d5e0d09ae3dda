// Command tally is a replicated service and its clients. The tests build it with the packages of a release and with
// the present ones, so it may use only what 0.3.0 has.
//
//	tally replica [flags]            runs a replica; SIGUSR1 stops the service with a snapshot
//	tally count ADDRESSES NAME       prints its session, and then sends commands and follows their events for ever
//	tally report ADDRESSES SESSION…  prints the state, a hash of all events, and the last command of each session
//	tally backup SOURCE FILE         writes a backup of a replica's directory or address, as stampede replica backup does
//	tally restore FILE DIRECTORY     restores a backup for processor 1
package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"stampede/evs/replica"
	"stampede/evs/replica/client"
	"stampede/examples/service"
	"stampede/internal/replication/journal"
)

// tally counts the commands of each name. A command is a name, its result is the count, and its event has both.
// The empty command returns the state.
type tally struct {
	Upgrades int
	Counts   map[string]int
}

func (m *tally) Step(s *replica.Step, command []byte) []byte {
	switch {
	case s.Cause == replica.Upgrade:
		m.Upgrades++
	case s.Cause != replica.Command:
	case len(command) == 0:
		return fmt.Appendf(nil, "%d events, version %d, %+v", s.Emitted, s.Version, *m)
	default:
		m.Counts[string(command)]++
		s.Emit(uint64(len(command)), fmt.Appendf(nil, "%s %d", command, m.Counts[string(command)]))
		return fmt.Append(nil, m.Counts[string(command)])
	}
	return nil
}

func (m *tally) Apply([]byte) []byte        { return nil }
func (m *tally) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(m) }
func (m *tally) Restore(r io.Reader) error {
	clear(m.Counts)
	return json.NewDecoder(r).Decode(m)
}

var ctx = context.Background()

func main() {
	switch os.Args[1] {
	case "replica":
		service.Exit(runReplica())
	case "backup":
		backUp(os.Args[2], os.Args[3])
	case "restore":
		must(0, replica.RestoreBackup(must(os.Open(os.Args[2])), os.Args[3], "tally", 1))
	default:
		runClient()
	}
}

func backUp(source, file string) {
	w := must(os.Create(file))
	if filepath.IsAbs(source) {
		must(0, journal.BackUpDirectory(w, source))
	} else {
		must(0, client.Backup(ctx, client.Options{Addresses: []string{source}}, w))
	}
	must(0, w.Close())
}

func runClient() {
	o := client.Options{Service: "tally", Addresses: strings.Split(os.Args[2], ",")}
	c := must(client.Connect(ctx, o))
	defer c.Close()
	if os.Args[1] == "count" {
		count(c, o, os.Args[3])
	} else {
		report(c, o, os.Args[3:])
	}
}

func runReplica() error {
	address := flag.String("listen", "", "the address and port for clients")
	s := service.New("tally")
	s.Versions(1, 2)
	flag.CommandLine.Parse(os.Args[2:])
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGUSR1)
	return s.Run(&tally{Counts: map[string]int{}}, func(r *replica.Replica) error {
		go func() {
			<-stop
			log.Print("stop: ", r.StopAll(ctx))
		}()
		return r.Serve(ctx, must(net.Listen("tcp", *address)), replica.AllowAll)
	})
}

// count keeps commands in flight, and prints the number of every hundredth one. It ends at a wrong result or event.
func count(c *client.Client, o client.Options, name string) {
	const window = 100
	fmt.Printf("session %s\n", must(json.Marshal(c.Session())))
	for range window {
		must(c.Send(ctx, []byte(name)))
	}
	n := 0
	for event, err := range client.Follow(ctx, o, client.Position{}, uint64(len(name))) {
		if !bytes.HasPrefix(must(event, err).Data, []byte(name+" ")) {
			continue
		}
		n++
		if result := must(c.Receive(ctx)); string(result.Data) != strconv.Itoa(n) || string(event.Data) != fmt.Sprint(name, " ", n) {
			log.Fatalf("command %d has the result %q and the event %q", n, result.Data, event.Data)
		}
		must(c.Send(ctx, []byte(name)))
		if n%window == 0 {
			fmt.Println(n)
			time.Sleep(100 * time.Millisecond) // keeps the log short, and the CPUs free
		}
	}
}

func report(c *client.Client, o client.Options, sessions []string) {
	must(c.Send(ctx, nil))
	state := must(c.Receive(ctx)).Data
	fmt.Printf("%s\n", state)
	var events int
	must(fmt.Sscanf(string(state), "%d events", &events))
	hash := sha256.New()
	for event, err := range client.Follow(ctx, o, client.Position{}) {
		fmt.Fprintf(hash, "%d %s\n", must(event, err).Topic, event.Data)
		if events--; events == 0 {
			break
		}
	}
	fmt.Printf("%x\n", hash.Sum(nil))
	for _, text := range sessions {
		var s client.Session
		must(0, json.Unmarshal([]byte(text), &s))
		fmt.Println("last command", must(client.Retire(ctx, o, s)))
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
