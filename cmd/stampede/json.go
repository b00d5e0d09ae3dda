package main

import (
	"stampede/evs"
	"stampede/internal/daemon/conf"
)

// What the verbs with short answers print with --json. The comments of all such fields become
// the tables in docs/cli.md.
type (
	sentMessages struct {
		Sent uint64 `json:"sent"` // number of messages
	}
	disconnectedClient struct {
		Disconnected uint64 `json:"disconnected"` // id of the client
	}
	endedDaemon struct {
		Ended bool `json:"ended"` // always true
	}
	presentLevel struct {
		LogLevel string `json:"log_level"` // "DEBUG", "INFO", "WARN" or "ERROR"
	}
	reloadedSettings struct {
		Restart []string `json:"restart"` // settings that have changed and need a restart
	}
	shownSettings struct {
		File string       `json:"file"` // that was read
		Keys []conf.Value `json:"keys"`
	}
	checkedSettings struct {
		File  string   `json:"file"` // that was read
		Good  bool     `json:"good"`
		Wrong []string `json:"wrong"`          // a text for each mistake
		User  string   `json:"user,omitempty"` // owner of the key file
	}
	serviceNames struct {
		Services []string `json:"services"`
	}
	changedVoters struct {
		Voters []evs.ProcessorID `json:"voters"` // after the change
	}
	stoppedService struct {
		Entry   uint64            `json:"entry"`   // the last one in the snapshots
		Stopped []evs.ProcessorID `json:"stopped"` // processors whose replicas have ended
	}
)
