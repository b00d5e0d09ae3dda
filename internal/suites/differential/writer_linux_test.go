package differential

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// A writer is a process of testdata/writer.c.
type writer struct {
	name    string // the id of its host, and "b" for the second writer there
	host    int
	pid     string
	process *os.Process
	input   io.Writer
	ended   chan struct{} // closed when the process has ended

	mu    sync.Mutex
	lines []string
}

// startWriter starts a writer, which runs until its host is powered off.
func startWriter(t *testing.T, program string, h *rig.Host, name string) *writer {
	cmd := h.Command(program)
	input, output := testenv.Pipes(t, cmd)
	w := &writer{name: name, host: h.ID, pid: strconv.Itoa(cmd.Process.Pid), process: cmd.Process, input: input, ended: make(chan struct{})}
	go func() {
		defer close(w.ended)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			w.mu.Lock()
			w.lines = append(w.lines, lines.Text())
			w.mu.Unlock()
		}
		cmd.Wait()
	}()
	return w
}

// tell gives the writer a command, and does not wait for its effect.
func (w *writer) tell(command string) { fmt.Fprintln(w.input, command) }

// events returns what the writer has printed so far. The map gives the names of writers by their process ids.
func (w *writer) events(names map[string]string) (list []event) {
	w.mu.Lock()
	lines := w.lines
	w.mu.Unlock()
	var quorum string
	for _, line := range lines {
		words := strings.Fields(line)
		e := event{kind: words[0]}
		switch e.kind {
		case "quorum":
			quorum = fmt.Sprintf("%s [%s]", words[1], sortedList(words[2], nil))
		case "group":
			e.members = sortedList(words[1], names)
			e.left = sortedList(words[2], names)
			e.joined = sortedList(words[3], names)
		case "message", "commit":
			e.kind = "message"
			e.committed = words[0] == "commit"
			e.sender = names[words[1]]
			e.number, _ = strconv.Atoi(words[2])
			e.word = words[3]
		default:
			panic(disturbance(fmt.Sprintf("writer %s prints: %s", w.name, line)))
		}
		e.quorum = quorum
		list = append(list, e)
	}
	return list
}

// sortedList sorts a list that a writer has printed, after it has replaced each item that has a name.
func sortedList(list string, names map[string]string) string {
	items := strings.Fields(strings.ReplaceAll(list, ",", " "))
	for i, item := range items {
		if name, ok := names[item]; ok {
			items[i] = name
		}
	}
	slices.Sort(items)
	return strings.Join(items, " ")
}
