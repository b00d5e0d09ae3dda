package main

import (
	"stampede/evs"
	"stampede/internal/daemon/conf"
)

// What the verbs with short answers print with --json. The comments of all such fields become
// the lists in docs/cli.md.
type (
	sentMessages struct {
		Sent uint64 `json:"sent"` // number of messages that were sent
	}
	disconnectedClient struct {
		Disconnected uint64 `json:"disconnected"` // id of the client that was disconnected from the daemon
	}
	endedDaemon struct {
		Ended bool `json:"ended"` // whether the daemon has ended; always true, because a failure prints no object
	}
	presentLevel struct {
		LogLevel string `json:"log_level"` // the daemon's log level: "DEBUG", "INFO", "WARN" or "ERROR"
	}
	reloadedSettings struct {
		Restart []string `json:"restart"` // names of the settings that have changed but take effect only when the daemon is restarted
	}
	shownSettings struct {
		File string       `json:"file"` // path of the settings file that was read; empty if none
		Keys []conf.Value `json:"keys"`
	}
	checkedSettings struct {
		File  string   `json:"file"` // path of the settings file that was checked; empty if none
		Good  bool     `json:"good"`
		Wrong []string `json:"wrong"`          // an error message for each mistake in the settings
		User  string   `json:"user,omitempty"` // the user who owns the key file, if nobody else can read it: the daemon must run as this user

		Restart  []string `json:"restart,omitempty"`  // names of the settings in which the running daemon differs, and that a reload does not apply
		Warnings []string `json:"warnings,omitempty"` // what is valid, but may be a mistake
		Notes    []string `json:"notes,omitempty"`    // what is worth knowing even if the settings are as intended
	}
	serviceNames struct {
		Services []string `json:"services"`
	}
	changedVoters struct {
		Voters []evs.ProcessorID `json:"voters"` // ids of the processors whose replicas vote after the change
	}
	stoppedService struct {
		Entry   uint64            `json:"entry"`   // index of the last log entry in the snapshots that the stopped replicas have written
		Stopped []evs.ProcessorID `json:"stopped"` // ids of the processors whose replicas have stopped
	}
)
