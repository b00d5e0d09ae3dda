package contract

import (
	"encoding/binary"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// A client is a way to send and to receive.
type client struct {
	build    builder // builds the [program] that sends with this client
	probe    builder // builds the [probe] that makes single calls with this client
	endings  []ending
	inFlight int  // how many sends the program has begun at most, and not recorded
	shell    bool // whether the program is stampede send, which reads its messages and prints its count
	embedded bool // whether the program is the sending host's processor, or the service's replica
	service  bool // whether it talks to a service
	corosync bool // whether it needs daemons that stand in for Corosync
}

var allEndings = []ending{daemonStops, terminated, exits, execs, closes, disconnected}

var (
	goClient   = client{build: goSender("rings"), probe: goProbe("rings"), endings: allEndings, inFlight: 1}
	socketOnly = client{build: goSender("socket"), probe: goProbe("socket"), endings: allEndings, inFlight: 1}
	embedded   = client{build: goSender("embedded"), probe: goProbe("embedded"), endings: []ending{closes}, embedded: true}
	libevs     = client{build: withLibevs("sender"), probe: withLibevs("probe"), endings: allEndings, inFlight: 1}
	libcpg     = client{build: withLibcpg("sender"), probe: withLibcpg("probe"), endings: allEndings, inFlight: 1, corosync: true}
	python     = client{build: pythonSender("blocking"), probe: pythonProbe("blocking"), endings: allEndings, inFlight: 1}
	asyncio    = client{build: pythonSender("asyncio"), probe: pythonProbe("asyncio"), endings: allEndings, inFlight: 1}
	node       = client{build: withNode("sender.js"), probe: withNode("probe.js"), endings: allEndings, inFlight: 16}
	shell      = client{build: shellSender, endings: []ending{daemonStops, terminated, exits, disconnected}, inFlight: 1, shell: true}
	otherVerb  = client{build: shellSender, shell: true}
)

func ownReplica(kind string) client { return client{probe: goProbe(kind), embedded: true} }

const top = "../../.."

// A builder returns the command of a program.
type builder func(*testing.T) []string

func goSender(kind string) builder     { return withGo(goSenderVerb, kind) }
func goProbe(kind string) builder      { return withGo(goProbeVerb, kind) }
func pythonSender(kind string) builder { return withPython("sender.py", kind) }
func pythonProbe(kind string) builder  { return withPython("probe.py", kind) }

func withGo(verb, kind string) builder {
	return func(t *testing.T) []string {
		self, err := os.Executable()
		testenv.Must(t, err)
		return []string{self, verb, kind}
	}
}

func withLibevs(name string) builder {
	return func(t *testing.T) []string {
		dir := rig.Scratch("libevs")
		testenv.NeedCommand(t, "gcc")
		rig.Build(t, "make", "-s", "-C", top+"/evs/libevs", "B="+dir, "CFLAGS=-O0", dir+"/libevs.a")
		return compile(t, dir, name, dir+"/libevs.a", "-pthread")
	}
}

func withLibcpg(name string) builder {
	return func(t *testing.T) []string {
		dir := rig.Scratch("corosync")
		testenv.NeedCommand(t, "gcc")
		rig.Build(t, "make", "-s", "-C", top+"/evs/corosync", "B="+dir, "CFLAGS=-O0", dir+"/lib/libcpg.so")
		return compile(t, dir, name, "-DCPG", "-I"+top+"/evs/corosync/include", "-L"+dir+"/lib", "-Wl,-rpath,"+dir+"/lib", "-lcpg")
	}
}

func compile(t *testing.T, dir, name string, flags ...string) []string {
	path := filepath.Join(dir, name)
	common := []string{"-Wall", "-Wextra", "-Werror", "-o", path, source(t, name+".c"), "-I" + top + "/evs/libevs/include"}
	rig.Build(t, "gcc", append(common, flags...)...)
	return []string{path}
}

func withPython(file, kind string) builder {
	return func(t *testing.T) []string {
		testenv.NeedCommand(t, "python3")
		return []string{"env", "PYTHONPATH=" + top + "/evs/python", "PYTHONPYCACHEPREFIX=" + rig.Scratch("pycache"), "python3", source(t, file), kind}
	}
}

func withNode(file string) builder {
	return func(t *testing.T) []string {
		testenv.NeedCommand(t, "node")
		return []string{"node", source(t, file)}
	}
}

func shellSender(t *testing.T) []string {
	return []string{rig.Program(t), "send", "--group", group, "--lines", "--json", "--timeout", "0"}
}

// source returns the path of a file in testdata.
func source(t *testing.T, name string) string {
	path := filepath.Join("testdata", name)
	_, err := os.Stat(path) // so that the cache of go test notices a change
	testenv.Must(t, err)
	return path
}

func (c client) receive(t *testing.T, p *pair, size int) receiver {
	if c.corosync {
		return receiveWithCPG(t, p, size)
	}
	return receiveWithGo(t, p, size)
}

// A program runs during one trial. Except for stampede send, it has these arguments:
//
//	ENDING SIZE COUNT PAUSE RECORD
//
// It carries out the ending after COUNT sends, unless that is the test's task. PAUSE is the milliseconds after each send.
// RECORD is a file of 8 bytes, in which it keeps the number of its successful sends, in a way that outlasts any end.
// If closing fails, it prints "may be lost".
type program struct {
	*rig.Process
	record string // "" for stampede send
}

func (c client) start(t *testing.T, p *pair, tr trial) *program {
	if c.shell {
		return spawnShell(t, p, tr)
	}
	return spawn(t, p, p.sending, tr)
}

// programArguments creates a record, and returns the arguments of a [program].
func programArguments(t *testing.T, tr trial) (record string, args []string) {
	record = testenv.TempFile(t, "record", make([]byte, 8))
	pause := "0"
	if tr.idle {
		pause = "1"
	}
	return record, []string{string(tr.ending), strconv.Itoa(tr.size), strconv.Itoa(tr.count), pause, record}
}

func spawn(t *testing.T, p *pair, h *rig.Host, tr trial) *program {
	record, args := programArguments(t, tr)
	cmd := command(p, h, args...)
	if p.client.embedded {
		cmd.Args = append(cmd.Args, p.cluster, p.addresses[0].String(), p.addresses[1].String())
	}
	return &program{Process: rig.Spawn(t, cmd), record: record}
}

func spawnShell(t *testing.T, p *pair, tr trial) *program {
	cmd := command(p, p.sending)
	lines, err := cmd.StdinPipe()
	testenv.Must(t, err)
	s := &program{Process: rig.Spawn(t, cmd)}
	go writeLines(lines, tr)
	return s
}

func writeLines(w io.WriteCloser, tr trial) {
	defer w.Close()
	line := append(blanks(tr.size), '\n')
	for n := 1; tr.ending != exits || n <= tr.count; n++ {
		if _, err := w.Write(label(line, n)); err != nil {
			return
		}
		if tr.idle {
			time.Sleep(time.Millisecond)
		}
	}
}

func command(p *pair, h *rig.Host, args ...string) *exec.Cmd {
	cmd := exec.Command(p.command[0], slices.Concat(p.command[1:], args)...)
	cmd.Env = append(os.Environ(), "STAMPEDE_SOCKET="+h.Socket)
	return cmd
}

// count returns the number that the program has recorded or printed.
func (p *program) count(t *testing.T) int {
	if p.record == "" {
		n, err := strconv.Atoi(p.Await(t, `\{\s*"\w+": ?(\d+)`))
		testenv.Must(t, err)
		return n
	}
	record, err := os.ReadFile(p.record)
	testenv.Must(t, err)
	return int(binary.NativeEndian.Uint64(record))
}
