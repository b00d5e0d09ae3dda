//go:build cgo

// Package sqlite is a recipe to copy: a replica.Keeper on SQLite, in which many commands share a transaction, and one
// that fails changes nothing. It needs the system's library, such as Debian's libsqlite3-dev. Digest and Verify depend
// on the tables; add them as ../table.go does.
//
// Verify and Freeze need a transaction on a second connection. They must read from it before they return, because BEGIN
// alone does not fix the view. Leave the busy timeout at 0, so that a commit does not wait for them.
//
// A command that stores the rowid 2⁶³ − 1 is refused. AUTOINCREMENT also counts rows that OR IGNORE or an upsert does
// not store, so such statements must not take the id from a client: an exhausted counter ends all replicas.
package sqlite

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
)

// keeper applies commands such as ["order", "7"]: the name of a statement, and its arguments. Clients send no SQL,
// because a COMMIT, a PRAGMA or random() would make the replicas differ.
type keeper struct {
	path       string
	schema     string            // creates the tables of a new database
	statements map[string]string // by name

	conn
	accepted [][]string // the commands in the open transaction
}

// With WAL, NORMAL loses only whole transactions when the power fails. OFF can damage the file.
const settings = "PRAGMA journal_mode=WAL; PRAGMA synchronous=NORMAL; PRAGMA foreign_keys=ON;"

// Apply returns no text of SQLite's, because results must not differ between its versions.
func (k *keeper) Apply(encoded []byte) []byte {
	var command []string
	if json.Unmarshal(encoded, &command) != nil || len(command) == 0 || k.statements[command[0]] == "" {
		return []byte("refused")
	}
	check(k.exec("SAVEPOINT command"))
	err := k.run(command)
	if errors.Is(err, errRefused) || err == nil && k.violatesDeferredKeys() {
		k.undo()
		return []byte("refused")
	}
	check(err)
	check(k.exec("RELEASE command"))
	k.accepted = append(k.accepted, command)
	return []byte("ok")
}

func (k *keeper) run(command []string) error {
	_, err := k.query(k.statements[command[0]], command[1:]...)
	return err
}

// undo returns to the state before the present command.
func (k *keeper) undo() {
	if k.inTransaction() {
		check(k.exec("ROLLBACK TO command; RELEASE command"))
		return
	}
	// RAISE(ROLLBACK) or ON CONFLICT ROLLBACK has also undone commands that were answered.
	check(k.exec("BEGIN"))
	for _, command := range k.accepted {
		check(k.run(command))
	}
}

func (k *keeper) Commit(checkpoint []byte) error {
	if _, err := k.query("UPDATE replica SET checkpoint = CAST(? AS BLOB)", string(checkpoint)); err != nil {
		return err
	}
	return k.commit()
}

// commit also empties the WAL, all of which SQLite would read again after a crash.
func (k *keeper) commit() error {
	k.accepted = nil
	return k.exec("COMMIT; PRAGMA wal_checkpoint(TRUNCATE); BEGIN")
}

// Recover fails for a database that has tables, but not the one for the checkpoint.
func (k *keeper) Recover() ([]byte, error) {
	k.close()
	if err := k.open(k.path); err != nil {
		return nil, err
	}
	if err := k.exec(settings + "BEGIN"); err != nil {
		return nil, err
	}
	tables, err := k.query("SELECT count(*) FROM sqlite_master")
	if tables == "0" {
		err = k.exec("CREATE TABLE replica(checkpoint); INSERT INTO replica VALUES(NULL);" + k.schema)
	}
	if err != nil {
		return nil, err
	}
	checkpoint, err := k.query("SELECT checkpoint FROM replica")
	return []byte(checkpoint), cmp.Or(err, k.commit())
}

// Snapshot lets SQLite make a copy. Opening and closing the file itself would release SQLite's locks.
func (k *keeper) Snapshot(w io.Writer) error {
	path := k.path + ".copy"
	os.Remove(path) // a crash may have left it
	defer os.Remove(path)
	if err := k.copyTo(path); err != nil {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(w, f)
	return err
}

func (k *keeper) Restore(snapshot io.Reader) error {
	k.close()
	if err := os.Remove(k.path + "-wal"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := os.OpenFile(k.path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, snapshot)
	if err := cmp.Or(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	_, err = k.Recover()
	return err
}

// check ends this replica if its database fails. The error of one host must not become the result of a command.
func check(err error) {
	if err != nil {
		panic(err)
	}
}
