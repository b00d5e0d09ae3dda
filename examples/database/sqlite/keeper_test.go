//go:build cgo

package sqlite

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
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
		"too few arguments":          `["add"]`,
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
					cut(t, shops[id].path, []int64{1: 1, 2: 3000, 3: 20_000}[id])
					start(id)
					wantShop(t, replicas[id], shops[id], "3 1", 1)
				}
			})
		})
	}
}

// cut removes the last bytes of a file.
func cut(t *testing.T, path string, bytes int64) {
	t.Helper()
	file, err := os.Stat(path)
	testenv.Must(t, err)
	testenv.Must(t, os.Truncate(path, file.Size()-bytes))
}

// recovered returns a new database with the statement "do".
func recovered(t *testing.T, schema, statement string) (*keeper, error) {
	k := &keeper{path: t.TempDir() + "/db", schema: schema, statements: map[string]string{"do": statement}}
	t.Cleanup(k.close)
	_, err := k.Recover()
	return k, err
}

func TestRecoverRefusesStatementsThatWouldNotRunAsWritten(t *testing.T) {
	const schema = `CREATE TABLE a(n); CREATE TABLE b(n DEFAULT (absent()));
		CREATE TRIGGER t AFTER DELETE ON a BEGIN SELECT absent(); END`
	for statement, want := range map[string]string{
		"UPDATE a SET n = 1; UPDATE a SET n = 2":       "several statements",
		"SELECT 1; /* a */ SELECT 2 /* b */":           "several statements",
		"SELECT 1; -- a\nSELECT 2":                     "several statements",
		"UPDATE a SET n = 1\x00 WHERE n = 2":           "several statements",
		"UPDATE a SET n = absent()":                    "absent",
		"DELETE FROM a":                                "absent",
		"INSERT INTO b DEFAULT VALUES":                 "absent",
		"ALTER TABLE a ADD m":                          "must be one",
		"-- SELECT":                                    "must be one",
		"/* a; */ update a SET n = ';' ;; -- SELECT\n": "<nil>",
	} {
		_, err := recovered(t, schema, statement)
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %s", statement, err, want)
		}
		if err != nil && (!errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), `statement "do"`)) {
			t.Errorf("%q: %v does not blame the statement", statement, err)
		}
	}
}

func TestForeignDatabaseIsNotBlamedOnAStatement(t *testing.T) {
	k, err := recovered(t, "CREATE TABLE a(n)", "SELECT n FROM a")
	testenv.Must(t, err)
	testenv.Must(t, k.exec("DROP TABLE replica; ALTER TABLE a RENAME TO b; COMMIT"))
	if _, err := k.Recover(); err == nil || errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("got %v, want an error that leads to Restore", err)
	}
}

func TestHostThatLacksAFunctionFailsAtItsStart(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		o := replica.Options{Name: "shop", Voters: []evs.ProcessorID{1}, Dir: t.TempDir()}
		// add starts the replica, and adds a customer by a statement with a function.
		add := func(function, id string) (sum string, _ error) {
			k := newShop(o.Dir)
			defer k.close()
			k.statements["add"] = "INSERT INTO customers VALUES(" + function + "(?))"
			r, err := replica.Open(t.Context(), c.Handle(1), k, o)
			if err != nil {
				return "", err
			}
			if function == "absent" || r.Stats().Restores > 0 {
				t.Errorf("with the function %s, the replica has started after %d restores", function, r.Stats().Restores)
			}
			_, err = r.Do(t.Context(), fmt.Appendf(nil, `["add", %q]`, id))
			r.Close()
			if err != nil {
				return "", err
			}
			return k.query("SELECT sum(id) FROM customers")
		}
		for _, round := range []struct{ id, sum string }{{"1", "1"}, {"2", "3"}} {
			if _, err := add("absent", "50"); !strings.Contains(fmt.Sprint(err), "no such function") {
				t.Fatalf("before customer %s: got %v", round.id, err)
			}
			if sum, err := add("abs", round.id); sum != round.sum {
				t.Fatalf("the sum is %q, %v; want %s", sum, err, round.sum)
			}
		}
	})
}

func TestDocumentedTransferTakesOnlyPositiveIntegers(t *testing.T) {
	source, err := os.ReadFile("keeper.go")
	testenv.Must(t, err)
	schema := "CREATE TABLE accounts(id INTEGER PRIMARY KEY, balance); INSERT INTO accounts VALUES(1, 100), (2, 100);"
	for _, line := range regexp.MustCompile(`(?m)^//(\t.*)`).FindAllSubmatch(source, -1) {
		schema += string(line[1])
	}
	k, err := recovered(t, schema, "INSERT INTO transfers VALUES(?, ?, ?)")
	testenv.Must(t, err)
	for _, amount := range []string{"-5", "0", "", "1.5", "5x", "1e30", "30"} {
		if got := k.Apply(fmt.Appendf(nil, `["do", "1", "2", %q]`, amount)); (string(got) == "ok") != (amount == "30") {
			t.Errorf("the amount %q gives %q", amount, got)
		}
	}
	if got, err := k.query("SELECT group_concat(balance) FROM accounts"); got != "70,130" {
		t.Errorf("the balances are %q, %v", got, err)
	}
}

// SQLite takes the length of the database from a WAL, and then does not even miss whole pages.
func TestFileThatIsCutShortIsRefusedBesideAWAL(t *testing.T) {
	k, err := recovered(t, "CREATE TABLE a(n); INSERT INTO a VALUES(zeroblob(20000))", "SELECT 1")
	testenv.Must(t, err)
	testenv.Must(t, k.exec("UPDATE replica SET checkpoint = 'in the WAL'; COMMIT"))
	for missing, want := range map[int64]string{0: "in the WAL", 3000: "cut short", 4096: "cut short"} {
		dir := t.TempDir()
		testenv.Must(t, os.CopyFS(dir, os.DirFS(strings.TrimSuffix(k.path, "/db"))))
		crashed := &keeper{path: dir + "/db"}
		cut(t, crashed.path, missing)
		if checkpoint, err := crashed.Recover(); !strings.Contains(fmt.Sprint(string(checkpoint), err), want) {
			t.Errorf("without %d bytes: %q, %v; want %q", missing, checkpoint, err, want)
		}
		crashed.close()
	}
}

func TestOnlyDamageAsksForARestore(t *testing.T) {
	k := newShop(t.TempDir())
	defer k.close()
	want := func(what string, damaged bool) {
		t.Helper()
		if _, err := k.Recover(); err == nil || errors.Is(err, errors.ErrUnsupported) == damaged {
			t.Errorf("%s: Recover returns %#v", what, err)
		}
		k.close()
	}
	_, err := k.Recover()
	testenv.Must(t, err)
	testenv.Must(t, k.exec("PRAGMA max_page_count=1")) // causes the error of a full disk
	if err := k.Commit(make([]byte, 1<<20)); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("a full disk: Commit returns %#v", err)
	}
	k.close()
	for _, lock := range []string{"BEGIN IMMEDIATE", "PRAGMA locking_mode=EXCLUSIVE; BEGIN EXCLUSIVE"} {
		var other conn
		testenv.Must(t, other.open(k.path))
		testenv.Must(t, other.exec(lock))
		want(lock, false)
		other.close()
	}
	sound, err := os.ReadFile(k.path)
	testenv.Must(t, err)
	for what, offset := range map[string]int{"a wrong magic": 0, "a wrong format": 47, "a wrong type of page": 100} {
		damaged := slices.Clone(sound)
		damaged[offset] ^= 0xf0
		testenv.Must(t, os.WriteFile(k.path, damaged, 0o600))
		want(what, true)
	}
	k.path += "/below-a-file"
	want("a path that cannot be opened", false)
}
