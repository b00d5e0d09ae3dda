package sqlite

// #cgo LDFLAGS: -lsqlite3
// #include <sqlite3.h>
// #include <stdint.h>
// #include <stdlib.h>
// static int bind_copy(sqlite3_stmt *s, int i, _GoString_ text) {
//	const char *p = _GoStringPtr(text);
//	return sqlite3_bind_text64(s, i, p ? p : "", _GoStringLen(text), SQLITE_TRANSIENT, SQLITE_UTF8);
// }
// static void note_largest_rowid(void *found, int op, const char *db, const char *table, sqlite3_int64 rowid) {
//	if (op != SQLITE_DELETE && rowid == INT64_MAX) *(int *)found = 1;
// }
// // After the largest rowid, SQLite picks random ones or, with AUTOINCREMENT, fails as if the disk were full.
// static int step_below_largest_rowid(sqlite3 *db, sqlite3_stmt *s) {
//	int found = 0;
//	sqlite3_update_hook(db, note_largest_rowid, &found);
//	int code = sqlite3_step(s);
//	sqlite3_update_hook(db, NULL, NULL);
//	return found ? SQLITE_CONSTRAINT : code;
// }
import "C"

import (
	"errors"
	"fmt"
	"regexp"
	"unsafe"
)

// conn is the little of a driver that the keeper needs.
type conn struct{ db *C.sqlite3 }

// errRefused marks the errors that a statement causes at every replica, unlike those of a disk or of memory.
var errRefused = errors.New("refused")

// unsupported is a failure of this program or host, such as a statement that cannot be prepared, a full disk or a lock.
// Nothing is known to be damaged, so the replica must not replace the database.
type unsupported string

func (u unsupported) Error() string { return string(u) }
func (unsupported) Unwrap() error   { return errors.ErrUnsupported }

func (c *conn) open(path string) error {
	name := C.CString(path)
	defer C.free(unsafe.Pointer(name))
	var db *C.sqlite3
	code := C.sqlite3_open(name, &db)
	c.db = db
	return c.errorOf(code)
}

// close discards the open transaction.
func (c *conn) close() {
	C.sqlite3_close(c.db)
	c.db = nil
}

func (c *conn) errorOf(code C.int) error {
	switch code {
	case C.SQLITE_OK, C.SQLITE_DONE:
		return nil
	case C.SQLITE_ERROR, C.SQLITE_CONSTRAINT, C.SQLITE_MISMATCH, C.SQLITE_TOOBIG:
		return fmt.Errorf("%w: %s", errRefused, C.GoString(C.sqlite3_errmsg(c.db)))
	}
	return c.failure(code)
}

// failure returns the error for a code that is not the fault of a command. Only two codes mean damage.
func (c *conn) failure(code C.int) error {
	reason := C.GoString(C.sqlite3_errmsg(c.db))
	if code == C.SQLITE_CORRUPT || code == C.SQLITE_NOTADB {
		return errors.New(reason)
	}
	return unsupported(reason)
}

// exec runs statements without arguments.
func (c *conn) exec(script string) error {
	text := C.CString(script)
	defer C.free(unsafe.Pointer(text))
	return c.errorOf(C.sqlite3_exec(c.db, text, nil, nil, nil))
}

// filler matches the spaces, semicolons and comments at the start of a text.
var filler = regexp.MustCompile(`^(?:[\s;]|--.*|/\*(?s:.*?)\*/)*`)

func skipFiller(text string) string { return text[len(filler.FindString(text)):] }

// prepare compiles exactly one statement. Its errors are never errRefused, because they can depend on this host's library.
func (c *conn) prepare(statement string) (*C.sqlite3_stmt, error) {
	text := C.CString(statement)
	defer C.free(unsafe.Pointer(text))
	var s *C.sqlite3_stmt
	var tail *C.char
	if code := C.sqlite3_prepare_v2(c.db, text, -1, &s, &tail); code != C.SQLITE_OK {
		return nil, c.failure(code)
	}
	rest := statement[uintptr(unsafe.Pointer(tail))-uintptr(unsafe.Pointer(text)):]
	if skipFiller(rest) != "" {
		C.sqlite3_finalize(s)
		return nil, unsupported("only the first of several statements would run; put them into a trigger")
	}
	return s, nil
}

// compile returns the error of prepare, and runs nothing.
func (c *conn) compile(statement string) error {
	s, err := c.prepare(statement)
	C.sqlite3_finalize(s)
	return err
}

// query runs one statement, and returns the first column of its last row.
func (c *conn) query(statement string, args ...string) (value string, err error) {
	s, err := c.prepare(statement)
	if err != nil {
		return "", err
	}
	defer C.sqlite3_finalize(s)
	if want := int(C.sqlite3_bind_parameter_count(s)); len(args) != want { // a missing one would be NULL
		return "", fmt.Errorf("%w: %d arguments, want %d", errRefused, len(args), want)
	}
	var code C.int = C.SQLITE_OK
	for i := 0; i < len(args) && code == C.SQLITE_OK; i++ {
		code = C.bind_copy(s, C.int(i+1), args[i])
	}
	for code == C.SQLITE_OK || code == C.SQLITE_ROW {
		code = C.step_below_largest_rowid(c.db, s)
		if code == C.SQLITE_ROW {
			value = C.GoStringN((*C.char)(C.sqlite3_column_blob(s, 0)), C.sqlite3_column_bytes(s, 0))
		}
	}
	return value, c.errorOf(code)
}

// copyTo writes the database to another file. Unlike VACUUM INTO, it keeps all rowids.
func (c *conn) copyTo(path string) error {
	var to conn
	defer to.close()
	if err := to.open(path); err != nil {
		return err
	}
	name := C.CString("main")
	defer C.free(unsafe.Pointer(name))
	backup := C.sqlite3_backup_init(to.db, name, c.db, name)
	if backup == nil {
		return to.errorOf(C.sqlite3_errcode(to.db))
	}
	code := C.sqlite3_backup_step(backup, -1)
	C.sqlite3_backup_finish(backup)
	return to.errorOf(code)
}

func (c *conn) inTransaction() bool { return C.sqlite3_get_autocommit(c.db) == 0 }

// violatesDeferredKeys reports whether COMMIT would fail because of a foreign key.
func (c *conn) violatesDeferredKeys() bool {
	var current, highest C.int
	C.sqlite3_db_status(c.db, C.SQLITE_DBSTATUS_DEFERRED_FKS, &current, &highest, 0)
	return current != 0
}
