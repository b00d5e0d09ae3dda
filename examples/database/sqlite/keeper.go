//go:build cgo

// Package sqlite is a recipe to copy: a replica.Keeper on SQLite, in which many commands share a transaction, and one
// that fails changes nothing. It needs the system's library, such as Debian's libsqlite3-dev. Digest and Verify depend
// on the tables; add them as ../table.go does.
//
// Verify and Freeze need a transaction on a second connection. They must read from it before they return, because BEGIN
// alone does not fix the view. Leave the busy timeout at 0, so that a commit does not wait for them.
//
// A command that stores the rowid 2⁶³ − 1 is refused. AUTOINCREMENT also counts rows that OR IGNORE or an upsert does
// not store, so such statements must not take the id from a client: an exhausted counter ends all replicas. So can a
// contentless FTS5 table: if a command deletes other values than were inserted, SQLite may report corruption, and Apply
// panics.
//
// # Statements
//
// A command runs one statement that reads or changes rows. Put several changes into a trigger. Recover compiles all
// statements, so a host whose library lacks a function fails at its start. Their tables must exist by then.
//
// Arguments are text, and SQLite sorts all text after all numbers: the guard "?1 > 0" lets -5 through. Let a column
// convert the argument, and check that column:
//
//	CREATE TABLE transfers(payer INTEGER REFERENCES accounts, payee INTEGER REFERENCES accounts,
//		amount INTEGER CHECK (typeof(amount) = 'integer' AND amount > 0));
//	CREATE TRIGGER transfer AFTER INSERT ON transfers BEGIN
//		UPDATE accounts SET balance = balance - new.amount WHERE id = new.payer;
//		UPDATE accounts SET balance = balance + new.amount WHERE id = new.payee;
//	END
//
// The statement is then "INSERT INTO transfers VALUES(?, ?, ?)". Elsewhere, write CAST(?1 AS INTEGER) for each use of ?1.
//
// Replicas compare results, and apply old commands again. So a running service takes a change of a statement, or of
// what Apply refuses, as a new version of its state machine: see replica.Options.MaxVersion.
//
// # Other drivers
//
// A port to another driver must avoid these traps:
//
//   - A deferred foreign key fails only at COMMIT. So refuse a command if SQLITE_DBSTATUS_DEFERRED_FKS is not 0 after it.
//     If the driver does not offer that value, use PRAGMA foreign_key_check, which reads whole tables.
//   - RAISE(ROLLBACK) and ON CONFLICT ROLLBACK end the shared transaction. Begin another, and repeat the commands accepted
//     since the last commit. That can take a second, so prefer ABORT.
//   - SQLite reports no error for a second statement in one text, for missing arguments, or for a truncated last page.
//     Check for these, but accept a short file if the WAL has its missing pages.
package sqlite

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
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

// Recover fails for a database that has tables, but not the one for the checkpoint. Unless the database is damaged or
// foreign, an error wraps errors.ErrUnsupported, because restoring a snapshot would not help.
func (k *keeper) Recover() ([]byte, error) {
	k.close()
	if err := checkLength(k.path); err != nil {
		if _, ofSystem := errors.AsType[*fs.PathError](err); ofSystem {
			return nil, unsupported(err.Error())
		}
		return nil, err
	}
	if err := k.open(k.path); err != nil {
		return nil, err
	}
	if err := k.exec(settings + "BEGIN IMMEDIATE"); err != nil { // fails if another writer has the lock
		return nil, err
	}
	tables, err := k.query("SELECT count(*) FROM sqlite_master")
	if tables == "0" {
		err = k.exec("CREATE TABLE replica(checkpoint); INSERT INTO replica VALUES(NULL);" + k.schema)
		if errors.Is(err, errRefused) {
			err = fmt.Errorf("the schema: %w", unsupported(err.Error()))
		}
	}
	if err != nil {
		return nil, err
	}
	checkpoint, err := k.checkpoint()
	if err != nil {
		return nil, err
	}
	if err := k.checkStatements(); err != nil {
		return nil, err
	}
	return []byte(checkpoint), k.commit()
}

func (k *keeper) checkpoint() (string, error) {
	columns, err := k.query("SELECT count(*) FROM pragma_table_info('replica') WHERE name = 'checkpoint'")
	if err != nil {
		return "", err
	}
	if columns == "0" {
		return "", errors.New(k.path + " has tables, but none for the checkpoint")
	}
	return k.query("SELECT checkpoint FROM replica")
}

// rowStatement matches statements that leave the schema alone. After others, statements might no longer compile.
var rowStatement = regexp.MustCompile(`^(?i:INSERT|REPLACE|UPDATE|DELETE|SELECT|VALUES|WITH)\b`)

func (k *keeper) checkStatements() error {
	for name, statement := range k.statements {
		if !rowStatement.MatchString(skipFiller(statement)) {
			return fmt.Errorf("statement %q: %w", name, unsupported("it must be one INSERT, UPDATE, DELETE or SELECT"))
		}
		if err := k.compile(statement); err != nil {
			return fmt.Errorf("statement %q: %w", name, err)
		}
	}
	return nil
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
		return unsupported(err.Error())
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
