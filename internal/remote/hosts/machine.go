package hosts

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"stampede/internal/text/printable"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Machine is another machine, on which an agent starts processes (Serve). One connection
// carries what all of them read and write, so that a host can have several processes, a signal
// reaches the right one, and all of them end with the connection.
type Machine struct {
	Name  string
	About json.RawMessage // description of the remote machine, as its agent has sent it

	link *Process // local process, such as ssh, that carries the connection to the remote machine

	answerTimeout time.Duration

	mu          sync.Mutex
	processes   map[int]*distant
	last        int // id most recently assigned to a process or file on the remote machine
	offset      int64
	roundTrip   int64  // round-trip time in ns of the request from which the clock offset was estimated; grows as the estimate ages
	requestedAt int64  // local time in ns at which the pending request for the remote clock was sent; 0 = none is pending
	endReason   string // reason why the connection to the machine has ended; "" while it is open
}

// distant is a process on a Machine.
type distant struct {
	*Process
	output queue
}

// Program says how a machine gets the agent.
type Program struct {
	// Image is the executable to copy to the machine, where it leaves no file behind. If Image is nil, There is the
	// path of an executable on that machine.
	Image     *Image
	There     string
	Arguments []string // command-line arguments that make the program run as an agent (see Serve)
	// LoggedIn is called when the launcher has reached the machine. It is not called if that fails.
	LoggedIn func()

	answerTimeout time.Duration // how long the machine may take for an answer; 0 = a minute
	endTimeout    time.Duration // how long the launcher may take to end after an interruption; 0 = a second
}

// Self is the agent's program, as a command for Machine.Start.
const Self = "/proc/self/exe"

// architectures maps Go's architectures to the names that uname -m prints.
var architectures = map[string]string{"amd64": "x86_64", "arm64": "aarch64", "riscv64": "riscv64", "ppc64le": "ppc64le", "s390x": "s390x"}

// Connect starts an agent on a machine. clock returns this machine's time, for Machine.Clock. The
// connection ends soon after ctx does.
//
// The launcher must run a shell there, with its standard input and output. Each line for the shell
// waits for the answer to the one before, because some shells read ahead.
func Connect(ctx context.Context, name string, at Launcher, program Program, clock func() int64) (*Machine, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	link, err := Start(name, at.Command("sh"))
	if err != nil {
		return nil, err
	}
	m := &Machine{Name: name, link: link, processes: map[int]*distant{}}
	m.answerTimeout = cmp.Or(program.answerTimeout, time.Minute)
	// Until the login has succeeded there is nothing to clean up, and ssh may wait for a long time.
	stop := context.AfterFunc(ctx, link.Kill)
	system, architecture, err := m.greet()
	if !stop() { // the shell is about to be killed, so it must not make a file
		err = context.Cause(ctx)
	}
	grace := cmp.Or(program.endTimeout, time.Second)
	end := func() { Stop(grace, link) } // a shell that is killed could leave the file
	stop = context.AfterFunc(ctx, end)
	if err == nil {
		err = m.introduce(program, system, architecture)
	}
	for n := 0; n < 5 && err == nil; n++ {
		var a answer
		asked := clock()
		if err = link.Send(request{}); err == nil {
			err = m.answer(&a)
			m.compare(asked, clock(), a.Clock)
		}
	}
	if !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		end()
		return nil, err
	}
	go m.listen(clock)
	go m.ask(clock)
	go func() { // after an interruption, nobody should wait for a machine that hangs
		select {
		case <-ctx.Done():
			time.AfterFunc(grace, end)
		case <-link.ended:
		}
	}()
	return m, nil
}

// copying is the shell command that reads %d bytes, unpacks them with %s, and executes them with the arguments %s.
// The file is unlinked before anything is written to it, so nothing can be left behind.
const copying = `f=$(mktemp "${TMPDIR:-/tmp}/stampede-XXXXXX") && exec 8>"$f" 9<"$f" && rm -f "$f" && echo '{}' && ` +
	`head -c %d %s>&8 && chmod 700 /proc/self/fd/9 && exec 8>&- && exec /proc/self/fd/9 %s; exit`

// introduce brings the agent to the machine and starts it.
func (m *Machine) introduce(program Program, system, architecture string) (err error) {
	if program.LoggedIn != nil {
		program.LoggedIn()
	}
	own, arguments := architectures[runtime.GOARCH], strings.Join(program.Arguments, " ")
	var hello answer
	switch {
	case system != "Linux":
		return fmt.Errorf("%s runs %s, not Linux", m.Name, system)
	case program.Image == nil:
		err = m.converse("exec '"+strings.ReplaceAll(program.There, "'", `'\''`)+"' "+arguments, &hello)
	case own != "" && architecture != own:
		return fmt.Errorf("%s has a processor of the kind %s, and this program is for %s: install one for it there, and give its path with --program",
			m.Name, architecture, own)
	default:
		if err = m.copy(program.Image, arguments); err == nil {
			if err = m.answer(&hello); err != nil && strings.Contains(err.Error(), "not found") {
				err = fmt.Errorf("%w; if it has no C library, or an older one, build this program with CGO_ENABLED=0: then it needs none", err)
			}
		}
		if err != nil && (strings.Contains(err.Error(), "Permission denied") || strings.Contains(err.Error(), "mktemp")) {
			err = fmt.Errorf("%w; if its directory for temporary files takes or runs no programs, install this one there and give its path with --program", err)
		}
	}
	m.About = hello.About
	return err
}

// greet returns the names of the operating system and the CPU architecture. It skips whatever the login prints.
func (m *Machine) greet() (system, architecture string, err error) {
	late := time.AfterFunc(m.answerTimeout, m.link.Kill)
	_, err = io.WriteString(m.link, `printf '\nstampede %s %s\n' "$(uname -s)" "$(uname -m)"`+"\n")
	answers := bufio.NewReader(m.link.output)
	for err == nil {
		var line []byte
		if line, err = answers.ReadSlice('\n'); errors.Is(err, bufio.ErrBufferFull) {
			err = nil // a long line
		}
		if words := strings.Fields(printable.Line(strings.TrimSpace(string(line)))); len(words) == 3 && words[0] == "stampede" {
			system, architecture = words[1], words[2]
			break
		}
	}
	m.link.lines = json.NewDecoder(answers)
	if err != nil {
		<-m.link.ended
	}
	if !late.Stop() {
		return "", "", fmt.Errorf("%s has not answered within %v", m.Name, m.answerTimeout)
	}
	if err != nil {
		return "", "", m.unreachable(m.link.Death())
	}
	return system, architecture, nil
}

func (m *Machine) copy(image *Image, arguments string) error {
	hasGzip := false
	if image.packed != nil {
		if err := m.converse("if command -v gzip >/dev/null; then echo true; else echo false; fi", &hasGzip); err != nil {
			return err
		}
	}
	content, unpack := image.plain, ""
	if hasGzip {
		content, unpack = image.packed(), "| gzip -dc "
	}
	var ready struct{}
	if err := m.converse(fmt.Sprintf(copying, len(content), unpack, arguments), &ready); err != nil {
		return err
	}
	for part := range slices.Chunk(content, 1<<20) { // each Write has a deadline
		if _, err := m.link.Write(part); err != nil {
			return err
		}
	}
	return nil
}

// unreachable returns an error with the standard error of a launcher that did not reach the machine, or else err.
func (m *Machine) unreachable(err error) error {
	if stderr := m.link.stderr.String(); stderr != "" {
		return fmt.Errorf("%s cannot be reached: %s", m.Name, stderr)
	}
	return err
}

// converse writes a line to the shell and reads its answer.
func (m *Machine) converse(line string, answer any) error {
	if _, err := io.WriteString(m.link, line+"\n"); err != nil {
		return err
	}
	return m.answer(answer)
}

// answer reads an answer. Without a limit it could wait for ever, for example while srun waits for a node.
func (m *Machine) answer(v any) error {
	late := time.AfterFunc(m.answerTimeout, m.link.Kill)
	err := m.link.Receive(v)
	if !late.Stop() {
		err = fmt.Errorf("%s has not answered within %v", m.Name, m.answerTimeout)
	}
	return err
}

// compare estimates the offset of the machine's clock from one question and its answer. It keeps the estimate with the
// shortest round trip, which counts for less as it gets older.
func (m *Machine) compare(asked, answered, there int64) {
	m.roundTrip += m.roundTrip / 8
	if trip := answered - asked; m.roundTrip == 0 || trip < m.roundTrip {
		m.roundTrip, m.offset = trip, there-asked-trip/2
	}
}

// listen passes the agent's answers on to the processes, until the connection ends.
func (m *Machine) listen(clock func() int64) {
	for {
		var a answer
		if err := m.link.receive(&a); err != nil {
			m.lost(strings.TrimPrefix(err.Error(), m.Name+" died: "))
			return
		}
		m.mu.Lock()
		p := m.processes[a.Number]
		switch {
		case a.Number == 0:
			m.compare(m.requestedAt, clock(), a.Clock)
			m.requestedAt = 0
		case p == nil: // it has ended
		case a.Ended != nil:
			delete(m.processes, a.Number)
			a.Ended.Reason = printable.Lines(a.Ended.Reason)
			p.end(a.Ended)
		default:
			p.output.Write(a.Output)
		}
		m.mu.Unlock()
	}
}

// ask asks for the machine's clock every second. The answer also shows that the machine is alive.
func (m *Machine) ask(clock func() int64) {
	for {
		select {
		case <-m.link.ended:
			return
		case <-time.After(time.Second):
		}
		m.mu.Lock()
		since := m.requestedAt
		if since == 0 {
			m.requestedAt = clock()
		}
		m.mu.Unlock()
		if since == 0 {
			m.link.Send(request{}) // an error ends the connection
		} else if time.Duration(clock()-since) > idleTimeout {
			m.lost(fmt.Sprintf("no answer for %v", idleTimeout))
			m.link.Kill()
		}
	}
}

// lost ends all processes because the connection is lost. Only the reason of the first call is kept.
func (m *Machine) lost(why string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.endReason == "" {
		m.endReason = "the connection has ended: " + why
	}
	for n, p := range m.processes {
		delete(m.processes, n)
		p.end(&ending{Reason: m.endReason})
	}
}

func (p *distant) end(e *ending) {
	if e.Reason != "" {
		p.reason = errors.New(e.Reason)
	}
	p.stderr.Write([]byte(e.Said))
	p.output.Close()
	close(p.ended)
}

// ClockOffset returns by how many ns the clock of m is ahead of this machine's, and the largest error of that.
func (m *Machine) ClockOffset() (offset, uncertainty int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.offset, m.roundTrip / 2
}

// Start starts a process on the machine. If that fails, Receive returns the error.
func (m *Machine) Start(name string, command ...string) (*Process, error) {
	return m.begin(name, &request{Command: command})
}

func (m *Machine) begin(name string, r *request) (*Process, error) {
	m.mu.Lock()
	if m.endReason != "" {
		defer m.mu.Unlock()
		return nil, fmt.Errorf("%s: %s", m.Name, m.endReason)
	}
	m.last++
	r.Number = m.last
	p := &distant{Process: &Process{name: name, ended: make(chan struct{})}}
	p.output.change.L = &p.output.mu
	p.Process.output, p.lines, p.input = &p.output, json.NewDecoder(&p.output), &distantInput{m, r.Number}
	p.signal = func(s os.Signal) error {
		number, ok := s.(syscall.Signal)
		if !ok {
			return fmt.Errorf("%v is no signal", s)
		}
		return m.link.Send(request{Number: r.Number, Signal: int(number)})
	}
	m.processes[r.Number] = p
	m.mu.Unlock()
	return p.Process, m.link.Send(r)
}

// Output runs a command on the machine and returns what it writes to its standard output.
func (m *Machine) Output(command ...string) ([]byte, error) {
	return m.whole(&request{Command: command})
}

// Keep makes a file on the machine that exists as long as the connection, and returns its path.
func (m *Machine) Keep(content []byte, mode os.FileMode) (path string, err error) {
	text, err := m.whole(&request{File: content, Mode: uint32(mode)})
	return string(text), err
}

// Directory makes an empty directory on the machine, and returns its path. It exists as long as the connection.
// It is below parent or, if that is "", among the temporary files.
func (m *Machine) Directory(parent, prefix string) (path string, err error) {
	text, err := m.whole(&request{Parent: parent, Prefix: prefix})
	return string(text), err
}

func (m *Machine) whole(r *request) ([]byte, error) {
	p, err := m.begin(m.Name, r)
	if err != nil {
		return nil, err
	}
	p.input.Close()
	text, err := io.ReadAll(p.output)
	<-p.ended
	if err == nil && p.reason != nil {
		err = p.Death()
	}
	return text, err
}

// Err returns why the connection has ended, or nil.
func (m *Machine) Err() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.endReason == "" {
		return nil
	}
	return fmt.Errorf("%s: %s", m.Name, m.endReason)
}

// Close ends the connection and with it all processes and files on the machine.
func (m *Machine) Close() { Stop(3*time.Second, m.link) }

// distantInput is the standard input of a process on a machine.
type distantInput struct {
	machine *Machine
	number  int
}

func (i *distantInput) Write(b []byte) (int, error) {
	return len(b), i.machine.link.Send(request{Number: i.number, Input: b})
}

func (i *distantInput) Close() error {
	return i.machine.link.Send(request{Number: i.number, Close: true})
}

// queue is a buffer without a limit. Writes never block, so a process whose output is not read does not delay the
// others.
type queue struct {
	mu     sync.Mutex
	change sync.Cond
	buffer bytes.Buffer
	closed bool
}

func (q *queue) Write(b []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.change.Broadcast()
	return q.buffer.Write(b)
}

func (q *queue) Read(b []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.buffer.Len() == 0 && !q.closed {
		q.change.Wait()
	}
	return q.buffer.Read(b)
}

func (q *queue) Close() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.change.Broadcast()
	return nil
}
