package daemon

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

// The client for Node.js cannot receive a descriptor, so it gets its events on a second connection.
func TestNodeClient(t *testing.T) {
	testenv.Real(t)
	testenv.NeedCommand(t, "node")
	t.Parallel()
	const client = "../../examples/node/stampede.js"
	_, err := os.Stat(client) // so that the cache of go test notices a change
	must(t, err)
	node := func(socket string, args ...string) (string, error) {
		c := exec.CommandContext(testenv.Context(t), "node", args...)
		c.Env = append(os.Environ(), "STAMPEDE_SOCKET="+socket)
		out, err := c.CombinedOutput()
		return string(out), err
	}
	socket := newRig(t, ServerOptions{}).socket

	long := strings.Repeat("x", 100_001) // more than Node.js reads at once
	if out, err := node(socket, client, "hello", "", long, "wörld"); err != nil || out != "1 hello\n1 \n1 "+long+"\n1 wörld\n" {
		t.Errorf("%v, it printed %.200q", err, out)
	}
	if out, err := node(socket+"-absent", client, "hello"); err == nil || !strings.Contains(out, "start a daemon") {
		t.Errorf("without a daemon: %v, it printed %q", err, out)
	}
	const tooLong = `require(process.argv[1]).connect().then((c) => c.send('g', Buffer.alloc(2 << 20)).catch((e) => {
		console.log(e.message);
		return c.send('g', 'short').finally(c.close);
	}))`
	if out, err := node(socket, "-e", tooLong, client); err != nil || !strings.Contains(out, "max-message") {
		t.Errorf("a message that is too long: %v, it printed %q", err, out)
	}
}

// A program sends, and is busy while its daemon stops. Its next write fails before it has read the bye.
func TestNodeClientReadsAnswersAfterAFailedWrite(t *testing.T) {
	testenv.Real(t)
	testenv.NeedLinux(t)
	testenv.NeedCommand(t, "node")
	t.Parallel()
	const program = `require('../../examples/node/stampede.js').connect().then(async (c) => {
		const fs = require('node:fs'), first = c.send('g', 'before');
		fs.writeSync(1, 'sent\n');
		fs.readFileSync(0);
		const results = await Promise.allSettled([first, c.send('g', 'after')]);
		console.log(...results.map((r) => r.status));
		await c.close();
	})`
	r := newRig(t, ServerOptions{})
	c := exec.CommandContext(testenv.Context(t), "node", "-e", program)
	c.Env = append(os.Environ(), "STAMPEDE_SOCKET="+r.socket)
	in, out := testenv.Pipes(t, c)
	defer c.Wait()
	_, err := out.ReadString('\n')
	must(t, err)
	r.s.stop()
	in.Close()
	if got, err := out.ReadString('\n'); got != "fulfilled rejected\n" {
		t.Errorf("the sends before and after the stop: %q, %v", got, err)
	}
}

// The daemon accepts the message while it waits for a program that never comes, so its stop loses that message.
func TestNodeClientReportsALossAtClosing(t *testing.T) {
	testenv.Real(t)
	testenv.NeedLinux(t)
	testenv.NeedCommand(t, "node")
	t.Parallel()
	const program = `require('../../examples/node/stampede.js').connect().then(async (c) => {
		const fs = require('node:fs');
		await c.send('g', 'accepted');
		fs.writeSync(1, 'sent\n');
		fs.readFileSync(0);
		await c.close().then(() => console.log('closed'), (e) => console.log(e.message));
	})`
	dir := t.TempDir()
	socket := filepath.Join(dir, "s")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	o := Options{Config: evs.Config{ID: 1, Cluster: dir}, Listener: testenv.ListenUnix(t, socket), FirstClients: []string{"absent"}}
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, o) }()
	c := exec.CommandContext(testenv.Context(t), "node", "-e", program)
	c.Env = append(os.Environ(), "STAMPEDE_SOCKET="+socket)
	in, out := testenv.Pipes(t, c)
	defer c.Wait()
	_, err := out.ReadString('\n')
	must(t, err)
	stop()
	must(t, <-ended)
	in.Close()
	if got, err := out.ReadString('\n'); !strings.Contains(got, "may be lost") {
		t.Errorf("closing says %q, %v", got, err)
	}
}
