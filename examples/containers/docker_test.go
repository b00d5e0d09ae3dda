package containers

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// docker is a Docker daemon with its own network, mounts, processes and files, so that it leaves the host's Docker alone.
type docker struct {
	dir       string   // has the daemon's files, and is the working directory of commands
	compose   []string // the installed form of "docker compose"
	composeV1 bool
}

// startDocker skips the test where Docker cannot run. It does so in CI, too, whose own container may forbid Docker.
func startDocker(t *testing.T) *docker {
	testenv.NeedRoot(t)
	for _, name := range []string{"docker", "dockerd", "ip", "make"} {
		if _, err := exec.LookPath(name); err != nil {
			t.Skip("needs the command " + name)
		}
	}
	dir, err := os.MkdirTemp("", "docker") // The path of t.TempDir is too long for a socket.
	testenv.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	d := &docker{dir: dir, compose: []string{"docker", "compose"}}
	if d.command("docker compose version").Run() != nil {
		d.compose = []string{"docker-compose"}
	}
	version, err := d.command("docker compose version --short").Output()
	if err != nil {
		t.Skip("needs Docker Compose: ", err)
	}
	d.composeV1 = bytes.HasPrefix(version, []byte("1."))

	// The relative parent keeps the containers within the limits of the test, and leaves no cgroup behind.
	cmd := exec.Command("sh", "-ec", `mount --make-rprivate /; mount -t proc proc /proc; mount -t tmpfs run /run
		for path in /etc/docker /opt; do [ ! -d $path ] || mount -t tmpfs empty $path; done
		ip link set lo up
		dockerd --host "unix://$0/socket" --data-root "$0/data" --storage-driver vfs --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent . &
		trap 'kill $!; wait' TERM
		wait`, dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID}
	daemon := rig.Spawn(t, cmd)
	t.Cleanup(func() { daemon.Stop(t, syscall.SIGTERM) })
	rig.Until(t, "Docker answers", func() bool { return daemon.HasEnded() || d.command("docker version").Run() == nil })
	if daemon.HasEnded() {
		t.Skip("Docker cannot run here:\n", daemon.Log(t))
	}
	return d
}

// command returns a command that uses this daemon. It splits line at spaces.
func (d *docker) command(line string) *exec.Cmd {
	words := strings.Fields(line)
	if strings.HasPrefix(line, "docker compose ") {
		words = slices.Concat(d.compose, words[2:])
	}
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Dir = d.dir
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "DOCKER_") || strings.HasPrefix(v, "COMPOSE_") })
	cmd.Env = append(cmd.Env, "DOCKER_HOST=unix://"+d.dir+"/socket", "DOCKER_CONFIG="+d.dir, "COMPOSE_PROJECT_NAME=stampede")
	return cmd
}

// run runs a command that must succeed, and returns its output.
func (d *docker) run(t *testing.T, line string) string {
	t.Helper()
	return strings.TrimSpace(testenv.Output(t, d.command(line)))
}

// awaitOutput repeats a command until its output has a text. It ignores line breaks and the exit status.
func (d *docker) awaitOutput(t *testing.T, line, want string) {
	t.Helper()
	rig.Await(t, line+" says "+want, func() error {
		out, err := d.command(line).CombinedOutput()
		if !strings.Contains(strings.Join(strings.Fields(string(out)), " "), want) {
			return fmt.Errorf("%s (%v)", out, err)
		}
		return nil
	})
}

// The commands at the top of compose.yaml give a cluster that recovers when containers are stopped or reconnected.
func TestComposeCommandsInDocker(t *testing.T) {
	testenv.Long(t)
	d := startDocker(t)
	file, err := os.ReadFile("compose.yaml")
	testenv.Must(t, err)
	text := strings.ReplaceAll(string(file), "compose exec", "compose exec -T") // The test has no terminal.
	if d.composeV1 {
		text = strings.NewReplacer(" --wait", "", "\nname: stampede", "").Replace(text)
	}
	lines := regexp.MustCompile(`(?m)^#\t(.*)`).FindAllStringSubmatch(text, -1)
	if len(lines) != 4 {
		t.Fatalf("the test does not know the commands %q", lines)
	}
	build, up, status, down := lines[0][1], lines[1][1], lines[2][1], lines[3][1]
	cmd := d.command(build)
	cmd.Dir = "../.."
	testenv.Output(t, cmd)

	multicast := regexp.MustCompile(`STAMPEDE_PEERS: .*`).ReplaceAllString(text, `STAMPEDE_MULTICAST: "239.192.7.1:5500"`)
	for _, c := range []struct{ name, file, advice string }{
		{name: "peers", file: text, advice: "start processor 2; node2:5501 does not resolve now"},
		{name: "multicast", file: multicast, advice: "start processor 2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			testenv.Must(t, os.WriteFile(filepath.Join(d.dir, "compose.yaml"), []byte(c.file), 0o600))
			d.run(t, up)
			defer d.run(t, down)
			d.awaitOutput(t, status, "3 of 3 members")

			d.run(t, "docker compose stop node2")
			d.awaitOutput(t, status, c.advice)
			d.run(t, "docker compose start node2")
			d.awaitOutput(t, status, "3 of 3 members")

			node3 := d.run(t, "docker compose ps -q node3")
			d.run(t, "docker network disconnect stampede_default "+node3)
			d.awaitOutput(t, status, "2 of 3 members")
			// Another container takes the address that has become free.
			other := d.run(t, "docker run --detach --network stampede_default stampede daemon --dev")
			defer d.run(t, "docker rm --force "+other)
			d.run(t, "docker network connect --alias node3 stampede_default "+node3)
			d.awaitOutput(t, "docker logs "+node3, "a new socket is needed")
			d.awaitOutput(t, status, "3 of 3 members")
			d.awaitOutput(t, "docker inspect --format [{{.State.Health.Status}}] "+node3, "[healthy]")
		})
	}
}
