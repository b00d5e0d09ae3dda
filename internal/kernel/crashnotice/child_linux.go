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
	// programVariable is the environment variable that passes the parent's os.Args[0] to the child, which is started with
	// childName in its place.
	programVariable = "CRASH_NOTICE_PROGRAM"

	// These are the child's descriptors for the shared page and the queue. The numbers are high so that a descendant still
	// inherits the page if its parent passes it other files, which get the numbers from 3 on. See hasPage.
	pageFD, queueFD = 30, 31
)

// role is the part that a process has in a crash notice.
type role int

const (
	ordinary   role = iota // neither of the following; it may call Start
	child                  // started by Start
	descendant             // started, directly or indirectly, by code that a child runs before RunIfChild
)

var (
	ownRole   = takeRole()
	arguments = slices.Clone(os.Args) // before main can change them
)

// takeRole returns the role of this process. In a child it also restores the parent's os.Args[0], because what main
// does before RunIfChild can depend on it.
func takeRole() role {
	program, inherited := os.LookupEnv(programVariable)
	switch {
	case inherited && len(os.Args) > 0 && os.Args[0] == childName:
		os.Args[0] = program
		return child
	case inherited || hasPage(): // either sign suffices, because a wrapper may clear the environment or close descriptors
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
