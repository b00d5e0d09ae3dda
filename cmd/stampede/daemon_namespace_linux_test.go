package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"stampede/internal/ipc/ipcio"
	"stampede/internal/testkit/testenv"
)

// The daemon runs as 65534 in a user namespace, as in a rootless container. It sees that number for all users outside, too.
func TestDaemonInAUserNamespaceTellsItsOwnUserFromOutsiders(t *testing.T) {
	testenv.OnRequest(t)
	testenv.NeedRoot(t)
	testenv.NeedCommand(t, "nsenter")
	t.Parallel()
	const outsider = 61001
	cmd, _, socket := aDaemon(t, "socket-mode = '0666'\n")
	ids := []syscall.SysProcIDMap{{ContainerID: ipcio.OverflowUID, HostID: 0, Size: 1}}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids}
	w := watch(t, cmd)
	w.await(t, "msg=ready")

	dir := filepath.Dir(socket)
	reachable := filepath.Join(dir, "stampede") // The directory of the test binary is private.
	testenv.Output(t, exec.Command("install", cmd.Path, reachable))
	testenv.Must(t, os.Chmod(filepath.Dir(dir), 0o755))
	testenv.Must(t, os.Chmod(dir, 0o755))
	for verb, isAllowed := range map[string]bool{"members": true, "reload": false, "leave": false} {
		outside := program(t, verb, "--socket", socket)
		outside.Path, outside.Dir = reachable, dir
		outside.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: outsider, Gid: outsider}}
		if o := runWith(t, outside); (o.status == 0) != isAllowed || strings.Contains(o.stderr, "admin-users") == isAllowed {
			t.Errorf("%s by an outsider: %+v", verb, o)
		}
	}
	inside := exec.Command("nsenter", "--user", "--preserve-credentials", "--target", fmt.Sprint(cmd.Process.Pid), reachable, "reload", "--socket", socket)
	inside.Env = cmd.Env
	testenv.Output(t, inside)
	w.stop(t)
}
