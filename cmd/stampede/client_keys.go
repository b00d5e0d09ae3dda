package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/daemon/console"
	"stampede/internal/keyfile"
	"stampede/internal/text/printable"
)

func keysVerb() *cobra.Command {
	c := &cobra.Command{
		Use:   "keys",
		Short: "Change the key of the cluster while it runs",
		Long: `Change the key that encrypts what the processors of the cluster send to each
other. No message is lost, and the configuration stays. A processor accepts the
keys in its key file, and sends with the one that most hosts have. So append the
new key to the file on each host, and then remove the old one on each host.

That needs none of these commands. With them, you choose the time of a step, and
check its effect. For a program that embeds its processor, name its admin socket
with --socket.

The commands name a key by its ID, which stampede keygen prints and which is not
secret. The daemon's settings say who may do this (admin-users).`,
		Example: `  stampede keys list
  stampede keys add
  stampede keys use 5fbf2c8a
  stampede keys drop 0d1e77c3`,
		Args: arguments(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(keysListVerb(), keysAddVerb(), keysUseVerb(), keysDropVerb())
	return c
}

func keysListVerb() *cobra.Command {
	r := &remote{}
	c := r.verb(&cobra.Command{
		Use:   "list",
		Short: "List the keys of each daemon of the cluster",
		Long: `List the IDs of the keys of each processor in the configuration. A processor
encrypts with its first key, and accepts all of them. A last line warns if any
of them has two keys, or if this daemon's key file cannot be used or lacks the key
in use.`,
		Example: `  stampede keys list
  stampede keys list --json | jq -e 'has("problem") | not'`,
		Args: arguments(0, 0),
	}, connectTimeout, func(ctx context.Context, _ []string) error {
		keys, err := r.keys(ctx)
		if err != nil {
			return err
		}
		if r.json {
			return r.object(keys)
		}
		return r.warn(console.WriteTable(r.out, keys.Members, "id", "keys"), keys.Problem)
	})
	r.withJSON(c.Flags(), "one JSON object")
	return c
}

// warn prints a problem, unless it is empty or there is an error, which warn returns.
func (r *remote) warn(err error, problem string) error {
	if err == nil && problem != "" {
		_, err = fmt.Fprintln(r.out, "warning:", printable.Line(problem))
	}
	return err
}

// keys asks the daemon for the keys of all processors.
func (r *remote) keys(ctx context.Context) (k daemon.Keys, err error) {
	answer, err := r.command(ctx, "keys list")
	if err == nil {
		err = json.Unmarshal(answer, &k)
	}
	return k, err
}

func keysAddVerb() *cobra.Command {
	r := &remote{}
	c := r.verb(&cobra.Command{
		Use:   "add [FILE]",
		Short: "Make the daemon accept the keys in a file",
		Long: `Make the daemon accept the keys in a file, and print their IDs, except that of the
key in use. At most two keys can be valid. Without FILE, the daemon reads its own
key file at once. A key from another file is valid only until the daemon's own
changes, or it restarts. The daemon must be able to read the file; no other user may.`,
		Example: `  stampede keys add
  stampede keys add /etc/stampede/new.key`,
		Args: arguments(0, 1),
	}, connectTimeout, func(ctx context.Context, arg []string) error {
		command := "keys add"
		if len(arg) > 0 {
			if err := keyfile.CheckPath("", arg[0]); err != nil {
				return err
			}
			path, err := filepath.Abs(arg[0]) // the daemon has another working directory
			if err != nil {
				return err
			}
			command += " " + path
		}
		answer, err := r.command(ctx, command)
		var added daemon.AddedKeys
		if err == nil {
			err = json.Unmarshal(answer, &added)
		}
		if err != nil {
			return err
		}
		if r.json {
			return r.object(added)
		}
		for _, id := range added.Added {
			if _, err := fmt.Fprintln(r.out, id); err != nil {
				return err
			}
		}
		return nil
	})
	r.withJSON(c.Flags(), "one JSON object")
	return c
}

func keysUseVerb() *cobra.Command {
	return keyVerb("use", &cobra.Command{
		Use:   "use ID",
		Short: "Make all daemons of the cluster encrypt with a key",
		Long: `Make all daemons of the cluster encrypt with a key, from the same place in the
order of messages on, and wait until they do. If some daemon lacks the key,
nothing changes, and the error names its processor. A warning names expected
processors and voters that are missing: they need the key before they start.`,
		Example: `  stampede keys use 5fbf2c8a`,
	})
}

func keysDropVerb() *cobra.Command {
	return keyVerb("drop", &cobra.Command{
		Use:   "drop ID",
		Short: "Check that no daemon of the cluster accepts a key",
		Long: `Wait until no daemon of the cluster accepts a key any more. Remove it from each
key file first. A majority then forgets it by itself, but a minority only with
this command. If some daemon still encrypts with the key, or has it in its file,
the command fails, and names that processor.

A daemon that is not in the configuration at the moment can come back only if it
has the key in use, and accepts the dropped key while its file has it. So if it is
expected, or votes in a service, the command names it, and exits with 7, although
the others have dropped the key. Repeat the command when that daemon is back.
It also exits with 7 if it cannot ask a service for its voters.`,
		Example: `  stampede keys drop 0d1e77c3`,
	})
}

// keyVerb returns the verb "keys use" or "keys drop".
func keyVerb(name string, c *cobra.Command) *cobra.Command {
	r := &remote{}
	c.Args = arguments(1, 1)
	c.ValidArgsFunction = r.complete(func(ctx context.Context, d *daemon.Control) (words []cobra.Completion) {
		var k daemon.Keys
		if answer, err := d.Command(ctx, "keys list"); err == nil {
			json.Unmarshal(answer, &k) // without an answer the list is empty
		}
		seen := map[string]bool{}
		for _, m := range k.Members {
			for _, id := range m.Keys {
				if !seen[id] {
					words = append(words, id)
				}
				seen[id] = true
			}
		}
		return words
	}, 1)
	r.verb(c, connectTimeout, func(ctx context.Context, arg []string) error {
		answer, err := r.command(ctx, "keys "+name+" "+arg[0])
		var changed daemon.ChangedKey
		if err == nil {
			err = json.Unmarshal(answer, &changed)
		}
		if err == nil && changed.Problem == "" {
			changed.Problem = r.lockoutWarning(ctx)
		}
		isUnfinished := name == "drop" && changed.Problem != ""
		if isUnfinished {
			changed.Problem += fmt.Sprintf("; the change is unfinished while an absent host accepts key %s: remove it from that host's key file, "+
				"and repeat stampede keys drop when the host is back", changed.Key)
		}
		if err == nil && r.json {
			err = r.object(changed)
		}
		switch {
		case err == nil && isUnfinished:
			return exitError{errors.New(changed.Problem), membersMissing}
		case r.json:
			return err
		}
		return r.warn(err, changed.Problem)
	})
	r.withJSON(c.Flags(), "one JSON object")
	return c
}

// lockoutWarning names the voters that have missed a change of the key, or returns "" if there are none. The processor
// itself knows only who is expected, and programs that embed one seldom set that. The key has already changed, so a
// failure to ask the replicas is only a warning, too.
func (r *remote) lockoutWarning(ctx context.Context) string {
	const unknown = "cannot tell whether a voter is missing, which would need the key in use: "
	list, err := r.services(ctx)
	if err != nil {
		return unknown + err.Error()
	}
	if len(list) == 0 {
		return ""
	}
	keys, err := r.keys(ctx)
	if err != nil {
		return unknown + err.Error()
	}
	isPresent := func(id evs.ProcessorID) bool {
		return slices.ContainsFunc(keys.Members, func(m evs.MemberKeys) bool { return m.Member.ID == id })
	}
	var missing []string
	for _, name := range slices.Sorted(maps.Keys(list)) {
		s, err := r.serviceStatus(ctx, list, name)
		if err != nil || len(s.Replicas) == 0 {
			missing = append(missing, name+" does not answer, and may lack a voter")
		} else if absent := slices.DeleteFunc(s.Voters, isPresent); len(absent) > 0 {
			missing = append(missing, name+" lacks voter "+words(absent))
		}
	}
	if len(missing) == 0 {
		return ""
	}
	return fmt.Sprintf("%s: before a missing processor starts, its key file must have key %s, or it is locked out",
		strings.Join(missing, "; "), keys.Members[0].Keys[0])
}
