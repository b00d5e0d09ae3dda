package main

import (
	"bufio"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"stampede/evs/replica"
	"stampede/internal/text/printable"
)

// loggedCommand is a line of replica log --json.
type loggedCommand struct {
	Entry       uint64    `json:"entry"`                 // index of the log entry that has the command
	Number      int       `json:"number"`                // place of the command in its entry, from 1
	Time        time.Time `json:"time,omitzero"`         // the agreed time of the command; absent at version 0
	Client      uint64    `json:"client,omitempty"`      // the session, or the client of DoAs; absent for Do, and at version 0
	Identity    string    `json:"identity,omitempty"`    // the identity with which the session was opened
	Uncommitted bool      `json:"uncommitted,omitempty"` // whether the service may have dropped the command
	Text        *string   `json:"text,omitempty"`        // the command, if it is valid UTF-8
	Base64      *string   `json:"base64,omitempty"`      // the command in Base64, if it is not valid UTF-8
}

func replicaLogVerb() *cobra.Command {
	var o replica.ReplayOptions
	var asJSON bool
	c := &cobra.Command{
		Use:   "log DIRECTORY|FILE...",
		Short: "Print the commands of a service",
		Long: `Print the committed commands in the directories of replicas, in backups, and in
archives, which are directories of backups. They may overlap, and the replicas
may run. A gap, damage and different histories are errors. Each line is

  ENTRY.NUMBER TIME CLIENT "IDENTITY" TEXT

NUMBER counts the commands of an entry. At version 0, TIME is - and CLIENT is 0.
TEXT is escaped as in a Go string. A ? after NUMBER marks a command that is not
known to be committed: the service may have answered it, or may have dropped it.
Standard error says which entries were read, and what was left out. Without an
archive, a directory has only the commands since its last snapshot.

A command that was sent twice is printed once. But these are the commands that
were ordered, and one has no effect if its session holds too many results that
are not acknowledged. For an audit, pass your state machine to replica.Replay.`,
		Example: `  stampede replica log /var/lib/kv
  stampede replica log /srv/archive /var/lib/kv --from 4711 --json`,
		Args: arguments(1, anyNumber),
		RunE: func(c *cobra.Command, arg []string) error {
			if err := checkUntil(c, o.Until); err != nil {
				return err
			}
			out := bufio.NewWriterSize(c.OutOrStdout(), 1<<16)
			o.Each = commandWriter(out, asJSON)
			var info replica.ReplayInfo
			err := interruptibly(c.Context(), func() (err error) { // The reader of a pipe may pause for ever.
				info, err = replica.Replay(c.Context(), nil, o, arg...)
				return cmp.Or(out.Flush(), errors.Unwrap(err)) // without the name of the package
			})
			if err != nil {
				return fmt.Errorf("replica log: %w", err)
			}
			writeLeftOut(c.ErrOrStderr(), &info, o.From)
			return nil
		},
	}
	c.Flags().Uint64Var(&o.From, "from", 0, "begin with this `entry`")
	c.Flags().Uint64Var(&o.Until, "until", 0, "end with this `entry`, and fail if it is not there")
	c.Flags().BoolVar(&o.Uncommitted, "uncommitted", false, "also print the commands that are not known to be committed")
	c.Flags().BoolVar(&asJSON, "json", false, "print a JSON object for each command")
	return c
}

// checkUntil refuses --until 0, which would otherwise mean all entries.
func checkUntil(c *cobra.Command, until uint64) error {
	if until == 0 && c.Flags().Changed("until") {
		return badUsage(fmt.Errorf("%s: --until 0 names no entry: they count from 1", verbName(c)))
	}
	return nil
}

// commandWriter returns a function that writes a command as one line. JSON leaves some control characters as they are,
// and printable.Writer escapes these.
func commandWriter(w io.Writer, asJSON bool) func(*replica.Replayed) error {
	if !asJSON {
		return func(r *replica.Replayed) error { return writeCommand(w, r) }
	}
	objects := json.NewEncoder(w)
	objects.SetEscapeHTML(false)
	return func(r *replica.Replayed) error {
		l := loggedCommand{
			Entry: r.Entry, Number: r.Number, Time: r.Time, Client: uint64(r.Client), Identity: r.Identity, Uncommitted: r.Uncommitted,
		}
		if utf8.Valid(r.Command) {
			l.Text = new(string(r.Command))
		} else {
			l.Base64 = new(base64.StdEncoding.EncodeToString(r.Command))
		}
		return objects.Encode(&l)
	}
}

func writeCommand(w io.Writer, r *replica.Replayed) error {
	mark, when := "", "-"
	if r.Uncommitted {
		mark = "?"
	}
	if !r.Time.IsZero() {
		when = r.Time.Format("2006-01-02T15:04:05.000000Z")
	}
	_, err := fmt.Fprintf(w, "%d.%d%s %s %d %q %s\n", r.Entry, r.Number, mark, when, r.Client, r.Identity, printable.Line(string(r.Command)))
	return err
}

// writeLeftOut says which entries were read, and which were not.
func writeLeftOut(w io.Writer, info *replica.ReplayInfo, from uint64) {
	if info.First <= info.Last {
		fmt.Fprintf(w, "Read entries %d to %d.\n", info.First, info.Last)
	} else {
		fmt.Fprintf(w, "Found no entries after entry %d.\n", info.Last)
	}
	if from == 0 && info.First > 2 { // Entry 1 founds the service, and has no commands.
		fmt.Fprintf(w, "Left out: the entries up to %d, which a snapshot has replaced. An archive or an earlier backup may have them.\n", info.First-1)
	}
	if info.Omitted > 0 {
		fmt.Fprintf(w, "Left out: entries %d to %d, which were not known to be committed when they were stored. "+
			"They may include answered commands. --uncommitted shows them.\n", info.Last+1, info.Last+info.Omitted)
	}
	for _, dir := range info.Torn {
		fmt.Fprintf(w, "Left out: the last write in %s, which is incomplete, as after a power failure.\n", printable.Line(dir))
	}
}
