package crashnotice

import (
	"log"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	childName = "crash-notice"
	// programVariable holds the parent's first argument, in whose place the child has childName.
	programVariable = "CRASH_NOTICE_PROGRAM"

	// These are the child's descriptors. A program that passes files to another one overwrites the lowest numbers.
	pageFD, queueFD = 30, 31
)

// role is the part that a process has in a crash notice.
type role int

const (
	ordinary   role = iota // it may be a parent
	child                  // Start has started it
	descendant             // a child has started it before reaching RunIfChild, directly or not
)

var (
	ownRole   = takeRole()
	arguments = slices.Clone(os.Args) // before main can change them
)

// takeRole returns the role of this process. It gives a child the first argument of its parent, because the way
// through main can depend on it.
func takeRole() role {
	program, inherited := os.LookupEnv(programVariable)
	switch {
	case inherited && len(os.Args) > 0 && os.Args[0] == childName:
		os.Args[0] = program
		return child
	case inherited || hasPage(): // a wrapper may clear the environment, or close descriptors
		return descendant
	}
	return ordinary
}

// hasPage reports whether this process has inherited the page of a child.
func hasPage() bool {
	target, _ := os.Readlink("/proc/self/fd/" + strconv.Itoa(pageFD))
	return strings.HasPrefix(target, "/memfd:"+childName)
}

// RunIfChild does the child's work and exits, if Start has started this process. A descendant of a child exits at once,
// because it would become a second processor, with a child of its own. In other processes RunIfChild does nothing.
func RunIfChild() {
	// os.Exit would run the hooks of coverage and of the race detector, which sleeps for a second.
	switch ownRole {
	case child:
		if runChild() != nil {
			unix.Exit(1)
		}
		unix.Exit(0)
	case descendant:
		log.Print("stampede: the child process for a crash notice has started this program: " + cure)
		unix.Exit(1)
	}
}

func runChild() error {
	signal.Ignore(unix.SIGTERM, unix.SIGINT, unix.SIGHUP) // systemd sends them to all processes of a service
	p, err := mapPage(pageFD)
	if err != nil {
		return err
	}
	s := newSender()
	os.WriteFile("/proc/self/comm", []byte(childName), 0) // otherwise top shows "exe"
	p.ready.Store(true)
	if err := p.awaitOwnerDeath(); err != nil {
		return err
	}
	return s.sendNotice(queueFD)
}
