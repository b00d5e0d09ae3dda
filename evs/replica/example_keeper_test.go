package replica_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/netip"
	"os"
	"path/filepath"

	"stampede/evs"
	"stampede/evs/replica"
)

// fileCounter counts commands. Its database is a file that each transaction replaces.
type fileCounter struct {
	path       string
	Count      int64
	Checkpoint []byte
}

func (c *fileCounter) Apply([]byte) []byte {
	c.Count++
	return fmt.Append(nil, c.Count)
}

func (c *fileCounter) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(c.Count) }
func (c *fileCounter) Restore(r io.Reader) error  { return json.NewDecoder(r).Decode(&c.Count) }

func (c *fileCounter) Commit(checkpoint []byte) error {
	c.Checkpoint = checkpoint
	f, err := os.Create(c.path + ".tmp")
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewEncoder(f).Encode(c), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), c.path)
}

func (c *fileCounter) Recover() ([]byte, error) {
	*c = fileCounter{path: c.path}
	b, err := os.ReadFile(c.path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(b, c)
	}
	return c.Checkpoint, err
}

// A Keeper continues from its database after a restart, and restores no snapshot.
func ExampleKeeper() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "keeper")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	self := netip.MustParseAddrPort("127.0.0.1:7624")
	p, err := evs.New(evs.Config{Cluster: "example", ID: 1, Bind: self, Peers: []netip.AddrPort{self}})
	if err != nil {
		log.Fatal(err)
	}
	defer p.Close()
	if err := p.Start(ctx); err != nil {
		log.Fatal(err)
	}
	for range 2 {
		h, err := p.Handle(evs.HandleOptions{})
		if err != nil {
			log.Fatal(err)
		}
		m := &fileCounter{path: filepath.Join(dir, "count.json")}
		r, err := replica.Open(ctx, h, m, replica.Options{Name: "count", Voters: []evs.ProcessorID{1}, Dir: dir})
		if err != nil {
			log.Fatal(err)
		}
		count, err := r.Do(ctx, nil)
		if err := errors.Join(err, r.Close()); err != nil {
			log.Fatal(err)
		}
		fmt.Printf("count %s after %d restores\n", count, r.Stats().Restores)
	}
	// Output:
	// count 1 after 0 restores
	// count 2 after 0 restores
}
