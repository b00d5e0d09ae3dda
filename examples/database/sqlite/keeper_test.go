//go:build cgo

package sqlite

import (
	"fmt"
	"os"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }

func newShop(dir string) *keeper {
	return &keeper{
		path: dir + "/shop.db",
		schema: `
			CREATE TABLE customers(id INTEGER PRIMARY KEY ON CONFLICT ROLLBACK);
			CREATE TABLE orders(customer INTEGER REFERENCES customers DEFERRABLE INITIALLY DEFERRED);
			CREATE TABLE invoices(id INTEGER PRIMARY KEY AUTOINCREMENT);
			CREATE TRIGGER positive BEFORE INSERT ON customers WHEN new.id < 0
			BEGIN SELECT RAISE(ROLLBACK, 'negative id'); END`,
		statements: map[string]string{
			"add":     "INSERT INTO customers VALUES(?)",
			"add two": "INSERT OR FAIL INTO customers VALUES(?), (?)",
			"bill":    "INSERT INTO invoices VALUES(?), (NULL)",
			"remove":  "DELETE FROM customers WHERE id = ?",
			"order":   "INSERT INTO orders VALUES(?)",
		},
	}
}

// wantShop checks the sums of the ids in both tables, and how often the replica has restored a snapshot.
func wantShop(t *testing.T, r *replica.Replica, k *keeper, want string, restores uint64) {
	t.Helper()
	testenv.Must(t, r.Read(t.Context(), func() {
		got, err := k.query("SELECT (SELECT sum(id) FROM customers) || ' ' || (SELECT sum(customer) FROM orders)")
		if got != want {
			t.Errorf("%s has %q, %v; want %q", k.path, got, err, want)
		}
	}))
	if got := r.Stats().Restores; got != restores {
		t.Errorf("%s: %d restores, want %d", k.path, got, restores)
	}
}

func TestOnlyTheFailingCommandIsRefused(t *testing.T) {
	for name, bad := range map[string]string{
		"deferred key of the child":  `["order", "99"]`,
		"deferred key of the parent": `["remove", "1"]`,
		"RAISE(ROLLBACK)":            `["add", "-5"]`,
		"ON CONFLICT ROLLBACK":       `["add", "1"]`,
		"OR FAIL after one row":      `["add two", "50", "1"]`,
		"largest rowid":              `["add", "9223372036854775807"]`,
		"end of AUTOINCREMENT":       `["bill", "9223372036854775807"]`,
		"wrong type":                 `["add", "'); COMMIT"]`,
		"too many arguments":         `["add", "50", ""]`,
		"no command":                 `COMMIT`,
	} {
		t.Run(name, func(t *testing.T) {
			evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
				dir, voters := t.TempDir(), []evs.ProcessorID{1, 2, 3}
				var replicas [4]*replica.Replica
				var shops [4]*keeper
				start := func(id evs.ProcessorID) {
					o := replica.Options{Name: "shop", Voters: voters, Dir: fmt.Sprint(dir, "/", id)}
					shops[id] = newShop(o.Dir)
					var err error
					replicas[id], err = replica.Open(t.Context(), c.Handle(id), shops[id], o)
					testenv.Must(t, err)
				}
				stop := func(id evs.ProcessorID) {
					testenv.Must(t, replicas[id].Close())
					shops[id].close()
				}
				do := func(command, want string) {
					if got, err := replicas[1].Do(t.Context(), []byte(command)); string(got) != want {
						t.Fatalf("%s gives %q, %v; want %q", command, got, err, want)
					}
				}
				for _, id := range voters {
					start(id)
					defer stop(id)
				}
				do(`["add", "1"]`, "ok")
				do(`["order", "1"]`, "ok")
				testenv.Must(t, replicas[1].Snapshot(t.Context())) // so the replicas' transactions differ
				do(bad, "refused")
				do(`["add", "2"]`, "ok")
				do(bad, "refused")
				time.Sleep(2 * time.Second)
				for _, id := range voters {
					stop(id)
					start(id)
					wantShop(t, replicas[id], shops[id], "3 1", 0)
					stop(id)
					testenv.Must(t, os.Truncate(shops[id].path, 5000))
					start(id)
					wantShop(t, replicas[id], shops[id], "3 1", 1)
				}
			})
		})
	}
}
