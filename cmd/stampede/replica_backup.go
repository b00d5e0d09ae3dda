package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"stampede/evs/replica"
	"stampede/internal/replication/journal"
	"stampede/internal/text/printable"
)

func replicaBackupVerb() *cobra.Command {
	return &cobra.Command{
		Use:   "backup DIRECTORY FILE",
		Short: "Write a backup of a replica, while it runs",
		Long: `Write a backup of the directory of a replica to a file, and check it. The replica
may run, and does not pause. FILE is replaced only when the backup is complete.

The backup has what this replica had on disk when the command began. So choose
one that stampede replica status shows as ready. It is not encrypted.`,
		Example: `  stampede replica backup /var/lib/kv kv.backup`,
		Args:    arguments(2, 2),
		RunE: func(c *cobra.Command, arg []string) error {
			info, err := backUp(arg[0], arg[1])
			if err != nil {
				return fmt.Errorf("replica backup: %w", err)
			}
			return writeBackupInfo(c.OutOrStdout(), info)
		},
	}
}

// backUp writes a backup under a temporary name, and renames it when it is durable and checked.
func backUp(dir, path string) (info replica.BackupInfo, err error) {
	if old, err := os.Lstat(path); err == nil && !old.Mode().IsRegular() {
		return info, fmt.Errorf("%s is not a regular file: name a file for the backup", path)
	}
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.new")
	if err != nil {
		return info, err
	}
	defer os.Remove(f.Name()) // fails after the rename
	err = journal.BackUpDirectory(f, dir)
	if err = cmp.Or(err, f.Sync(), f.Close()); err != nil {
		return info, err
	}
	if info, err = checkBackup(f.Name()); err != nil {
		return info, err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return info, err
	}
	return info, journal.SyncDirectory(filepath.Dir(path))
}

func checkBackup(path string) (replica.BackupInfo, error) {
	f, err := os.Open(path)
	if err != nil {
		return replica.BackupInfo{}, err
	}
	defer f.Close()
	info, err := replica.CheckBackup(f)
	if err != nil {
		err = fmt.Errorf("%s: %w", path, errors.Unwrap(err)) // without the name of the package
	}
	return info, err
}

func writeBackupInfo(w io.Writer, info replica.BackupInfo) error {
	_, err := fmt.Fprintf(w, "service  %s\nhistory  %s\nlast     %d\nThe backup is complete.\n", printable.Line(info.Service), info.History, info.Last)
	return err
}

func replicaCheckVerb() *cobra.Command {
	return &cobra.Command{
		Use:   "check FILE",
		Short: "Check that a backup is complete and unchanged",
		Long: `Read a backup, compare its checksums, and print what it has. Only a trial with
stampede replica restore shows that the program can read the state.`,
		Example: `  stampede replica check kv.backup`,
		Args:    arguments(1, 1),
		RunE: func(c *cobra.Command, arg []string) error {
			info, err := checkBackup(arg[0])
			if err != nil {
				return fmt.Errorf("replica check: %w", err)
			}
			return writeBackupInfo(c.OutOrStdout(), info)
		},
	}
}

func replicaRestoreVerb() *cobra.Command {
	var id, name string
	var yes bool
	c := &cobra.Command{
		Use:   "restore FILE DIRECTORY",
		Short: "Begin a new history of a service from a backup",
		Long: `Fill a new or empty directory from a backup. The replica that is started with it
is the only voter of a new history, and answers commands at once. Start the
others with empty directories, and add them with stampede replica voters.

Commands that came after the backup are lost, and replicas with the old history
end when they meet the new one. So this verb needs --yes. For a trial beside the
running service, give the copy another name instead, or run it in another
cluster.`,
		Example: `  stampede replica restore kv.backup /var/lib/kv --id 1 --yes
  stampede replica restore kv.backup ./trial --id 1 --name trial`,
		Args: arguments(2, 2),
		RunE: func(c *cobra.Command, arg []string) error {
			if err := restore(c.OutOrStdout(), arg[0], arg[1], id, name, yes); err != nil {
				return fmt.Errorf("replica restore: %w", err)
			}
			return nil
		},
	}
	c.Flags().StringVar(&id, "id", "", "the `ID` of the processor on which the replica will run (required)")
	c.Flags().StringVar(&name, "name", "", "the `name` of the restored service (default that in the backup)")
	c.Flags().BoolVar(&yes, "yes", false, "restore under the name in the backup")
	return c
}

func restore(out io.Writer, path, dir, id, name string, yes bool) error {
	processor, err := parseProcessor(id)
	if err != nil {
		return badUsage(fmt.Errorf("--id must name the processor on which the replica will run: %w", err))
	}
	info, err := checkBackup(path)
	if err != nil {
		return err
	}
	if name = cmp.Or(name, info.Service); name == info.Service && !yes {
		return badUsage(fmt.Errorf("the restored replica would end the running replicas of %q: add --yes, or --name with another name for a trial", name))
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := replica.RestoreBackup(f, dir, name, processor); err != nil {
		return errors.Unwrap(err) // without the name of the package
	}
	_, err = fmt.Fprintf(out, "A new history of %s begins after entry %d. Start the replica on processor %d, and the others with empty directories.\n",
		printable.Line(name), info.Last, processor)
	return err
}
