package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"os/user"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/daemon/console"
	"stampede/internal/ipc/ipcio"
	"stampede/internal/text/printable"
)

// Time limits that suit a person who waits. Tests lengthen them, because they run on busy machines.
var (
	connectTimeout    = 10 * time.Second // for a daemon to accept a connection, unless --timeout is set
	waitTimeout       = 30 * time.Second // default of --timeout in verbs that wait for the cluster
	completionTimeout = time.Second      // for a daemon to give words to a shell
	restartTimeout    = 3 * time.Second  // for a daemon to say with which settings it was started
	heardTimeout      = 2 * time.Second  // for a daemon to say whom it hears
	logTimeout        = time.Second      // for the last lines of a daemon's log to be written
	backlogGrace      = time.Second      // for recv and monitor to print waiting events after a signal or the timeout
)

// maxSocketPath is the longest path in sockaddr_un, unix(7).
const maxSocketPath = 107

// remote is the common part of the verbs that need a running daemon.
type remote struct {
	socket  string // path of the daemon's unix socket, from --socket; "" = look in the usual places
	address string // path of the daemon's socket that was dialed last: that of --socket, or the one that was found
	name    string // client name under which the daemon and other programs see this command
	timeout time.Duration
	json    bool
	start   string // advice on how to start a daemon, for the error if none runs; "" = the usual advice
	in      io.Reader
	out     io.Writer
}

// remoteHelp ends the help of each of these verbs.
const remoteHelp = `

stampede --help explains the exit status.`

// verb adds the common flags and the common help to c, and makes it run f. timeout is
// the default of --timeout; 0 means none.
func (r *remote) verb(c *cobra.Command, timeout time.Duration, f func(context.Context, []string) error) *cobra.Command {
	flags := c.Flags()
	flags.StringVar(&r.socket, "socket", "", "the daemon's unix socket (default $"+ipcio.AddressVar+", or that of your daemon --dev, or "+evs.DefaultSocket+")")
	flags.DurationVar(&r.timeout, "timeout", timeout, "give up after this time; 0 means never")
	c.Long += remoteHelp
	c.RunE = func(c *cobra.Command, arg []string) error {
		r.name = c.CommandPath()
		name := verbName(c)
		if r.timeout < 0 {
			return badUsage(fmt.Errorf("%s: --timeout %v is negative", name, r.timeout))
		}
		if n := len(r.socket); n > maxSocketPath {
			return badUsage(fmt.Errorf("%s: --socket: a path of %d bytes; a unix socket has at most %d", name, n, maxSocketPath))
		}
		signal.Ignore(syscall.SIGPIPE) // when the reader of the output ends, so does the verb: see outcome
		r.in, r.out = c.InOrStdin(), output{c.OutOrStdout()}
		ctx, cancel := context.WithCancel(c.Context())
		if r.timeout > 0 {
			ctx, cancel = context.WithTimeout(c.Context(), r.timeout)
		}
		defer cancel()
		return r.outcome(name, f(ctx, arg))
	}
	return c
}

// withGroups completes the arguments of a verb with groups, and adds the flag --group of send as
// another way to give them.
func (r *remote) withGroups(c *cobra.Command) {
	c.ValidArgsFunction = r.completeGroups()
	groups := c.Flags().StringArrayP("group", "g", nil, "the same as an argument GROUP")
	if err := c.RegisterFlagCompletionFunc("group", r.completeGroups()); err != nil {
		panic(err) // a mistake in this program: no such flag
	}
	check, run := c.Args, c.RunE
	if check != nil {
		c.Args = func(c *cobra.Command, arg []string) error { return check(c, slices.Concat(*groups, arg)) }
	}
	c.RunE = func(c *cobra.Command, arg []string) error { return run(c, slices.Concat(*groups, arg)) }
}

func (r *remote) withJSON(flags *pflag.FlagSet, what string) {
	flags.BoolVar(&r.json, "json", false, "print "+what)
}

// unfiltered returns the output without the escaping of control characters, for escape sequences and raw payloads.
func (r *remote) unfiltered() output { return output{printable.Raw(r.out.(output).w)} }

// output marks errors of writing to it with errOutput.
type output struct{ w io.Writer }

var errOutput = errors.New("output")

func (o output) Unwrap() io.Writer { return o.w }

func (o output) Write(b []byte) (int, error) {
	n, err := o.w.Write(b)
	if err != nil {
		err = fmt.Errorf("%w: %w", errOutput, err)
	}
	return n, err
}

// outcome adds the verb, the exit status and advice to an error.
func (r *remote) outcome(verb string, err error) error {
	usage := exitError{}
	switch {
	case err == nil, errors.Is(err, errOutput) && errors.Is(err, syscall.EPIPE):
		return nil
	case errors.Is(err, errOutput):
		return exitError{fmt.Errorf("%s: %w", verb, err), failed}
	case errors.As(err, &usage):
		return exitError{fmt.Errorf("%s: %w", verb, usage.error), usage.status}
	case errors.Is(err, context.DeadlineExceeded):
		what, _ := strings.CutSuffix(err.Error(), context.DeadlineExceeded.Error())
		if what == "" {
			what = r.whyLate()
		}
		return exitError{errors.New(strings.TrimSuffix(verb+": timed out: "+what, ": ")), timedOut}
	case errors.Is(err, context.Canceled):
		return exitError{fmt.Errorf("%s: interrupted", verb), failed}
	}
	err = fmt.Errorf("%s: %w", verb, daemon.Explain(r.address, err))
	switch {
	case errors.Is(err, daemon.ErrAbsent):
		return exitError{fmt.Errorf("%w; %s", err, cmp.Or(otherDaemon(), cmp.Or(r.start, howToStart(r.address))+", or name its socket with --socket; for an embedded processor, name its admin socket")), noDaemon}
	case errors.Is(err, syscall.EACCES): // the daemon's own refusal names the setting
		return exitError{fmt.Errorf("%w; %s", err, whoMayConnect(r.address)), notAllowed}
	case errors.Is(err, evs.ErrTooLarge):
		return exitError{fmt.Errorf("%w (the daemon's setting max-message)", err), failed}
	case errors.Is(err, evs.ErrDenied):
		return exitError{err, notAllowed}
	case errors.Is(err, evs.ErrDisconnected):
		return exitError{err, disconnected}
	case evs.Temporary(err):
		return exitError{err, noDaemon}
	}
	return exitError{err, failed}
}

// howToStart says how to get a daemon that listens on a socket.
func howToStart(socket string) string {
	if _, err := os.Stat(systemFile); err == nil && socket == evs.DefaultSocket {
		return "start it with systemctl start stampede (systemctl status stampede says why it has ended)"
	}
	return "start one, for instance with stampede daemon --dev"
}

// whoMayConnect says who may write to a socket.
func whoMayConnect(socket string) string {
	if info, err := os.Stat(socket); err == nil && info.Mode()&0o020 != 0 {
		if s, ok := info.Sys().(*syscall.Stat_t); ok {
			if g, err := user.LookupGroupId(fmt.Sprint(s.Gid)); err == nil {
				return fmt.Sprintf("only root and members of the group %s may connect: usermod --append --groups %[1]s USER, and a new login", g.Name)
			}
		}
	}
	return "the daemon's settings socket-mode and socket-group say who may connect; an admin socket is only for root and its program's user"
}

// whyLate returns the reason if the daemon can do nothing at present, and "" otherwise.
func (r *remote) whyLate() string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	var s daemon.Status
	if err := r.query(ctx, "status", &s); err != nil || len(s.Configuration.Members) > 0 {
		return ""
	}
	return noConfiguration(&s)
}

// dial returns a context to connect with, and sets the address to connect to.
func (r *remote) dial(ctx context.Context) (context.Context, context.CancelFunc) {
	if r.address = r.socket; r.address == "" {
		r.address = ipcio.FindDaemon(evs.DefaultSocket)
	}
	if r.timeout > 0 { // ctx already has this timeout
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, connectTimeout)
}

// control connects for queries and commands.
func (r *remote) control(ctx context.Context) (*daemon.Control, error) {
	ctx, cancel := r.dial(ctx)
	defer cancel()
	return daemon.DialControl(ctx, r.address, cmp.Or(r.name, "stampede"))
}

// open returns a new handle that has joined groups.
func (r *remote) open(ctx context.Context, o evs.HandleOptions, groups ...evs.Group) (*evs.Handle, error) {
	ctx, cancel := r.dial(ctx)
	defer cancel()
	o.Name = cmp.Or(o.Name, r.name)
	h, err := evs.Dial(ctx, r.address, o)
	if err != nil {
		return nil, err
	}
	if err := h.Join(ctx, groups...); err != nil {
		h.Close()
		return nil, err
	}
	return h, nil
}

func (r *remote) query(ctx context.Context, what string, into any) error {
	c, err := r.control(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Query(ctx, what, into)
}

func (r *remote) command(ctx context.Context, text string) ([]byte, error) {
	c, err := r.control(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.Command(ctx, text)
}

func (r *remote) object(v any) error { return writeObject(r.out, v) }

// untilSignal drops the error of a signal, for verbs that run until one comes.
func untilSignal(err error) error {
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

func parseGroups(names []string) (groups []evs.Group, err error) {
	for _, name := range names {
		g, err := console.ParseGroup(name)
		if err != nil {
			return nil, badUsage(err)
		}
		groups = append(groups, g)
	}
	return groups, nil
}

type completer = func(c *cobra.Command, arg []string, begin string) ([]cobra.Completion, cobra.ShellCompDirective)

// complete completes up to most arguments with words from a daemon.
func (r *remote) complete(words func(context.Context, *daemon.Control) []cobra.Completion, most int) completer {
	return func(cmd *cobra.Command, arg []string, _ string) (all []cobra.Completion, _ cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
		defer cancel()
		if len(arg) < most {
			if c, err := r.control(ctx); err == nil {
				defer c.Close()
				all = words(ctx, c)
			}
		}
		return all, cobra.ShellCompDirectiveNoFileComp
	}
}

// completeGroups completes with the groups that clients have joined.
func (r *remote) completeGroups() completer {
	return r.complete(func(ctx context.Context, c *daemon.Control) (words []cobra.Completion) {
		var list []daemon.Joined
		c.Query(ctx, "groups", &list) // without an answer the list is empty
		for i := range list {
			words = append(words, completionWord(console.JoinedName(&list[i])))
		}
		return words
	}, anyNumber)
}

// completionWord returns text without the characters that end a word for the shell.
func completionWord(text string) string {
	return strings.ReplaceAll(printable.Line(text), "\t", " ")
}

// standardInput returns in. If that is a pipe or terminal, a read of it would wait in a
// system call, which can stop the whole Go runtime for a while (evs/stoptimer.go). So it is
// opened once more, in non-blocking mode: the runtime's poller then does the waiting. The
// inherited file stays as it is, because other processes may share it. A regular file
// never waits, and opened again would start at its beginning.
func standardInput(in io.Reader) io.Reader {
	if in != os.Stdin {
		return in
	}
	if info, err := os.Stdin.Stat(); err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeCharDevice) != 0 {
		if f, err := os.OpenFile("/dev/stdin", os.O_RDONLY|syscall.O_NONBLOCK, 0); err == nil {
			return f
		}
	}
	return in
}
