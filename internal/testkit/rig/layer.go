package rig

import (
	"fmt"
	"testing"

	"stampede/internal/testkit/testenv"
)

// A Layer is a daemon with the libraries that its programs load.
type Layer struct {
	Daemon    []string // the command, without the path of the settings at its end
	Libraries string   // a directory, or "" for those of the system
}

// Stampede returns the layer of a program stampede that reads stampede.toml.
func Stampede(program string) Layer { return Layer{Daemon: []string{program, "daemon", "--config"}} }

// AsCorosync returns the layer of a program stampede that reads corosync.conf.
func AsCorosync(program, libraries string) Layer {
	return Layer{[]string{program, "daemon", "--corosync-conf"}, libraries}
}

const corosync = "/usr/sbin/corosync"

// Corosync returns the layer of the installed Corosync.
func Corosync(t testing.TB) Layer {
	t.Helper()
	testenv.NeedCommand(t, corosync)
	return Layer{Daemon: []string{corosync, "-f", "-c"}}
}

// IsCorosync reports whether the daemon is the original.
func (l Layer) IsCorosync() bool { return l.Daemon[0] == corosync }

// CorosyncConf returns a corosync.conf with the given lines in the sections totem, quorum and nodelist. With it, a
// daemon logs to standard error and leaves the machine's scheduling alone.
func CorosyncConf(totem, quorum, nodes string) string {
	return fmt.Sprintf(`totem {
version: 2
%s
}
quorum {
provider: corosync_votequorum
%s
}
nodelist {
%s}
logging {
to_stderr: yes
to_syslog: no
timestamp: hires
debug: off
}
system {
sched_rr: no
move_to_root_cgroup: no
allow_knet_handle_fallback: yes
}
`, totem, quorum, nodes)
}

// CorosyncNode returns the section node of a host, with its id, its name and the given lines.
func CorosyncNode(id int, format string, arg ...any) string {
	return fmt.Sprintf("node {\nnodeid: %d\nname: host%[1]d\n%s\n}\n", id, fmt.Sprintf(format, arg...))
}
