//go:build !exported

package evs_test

import (
	"bytes"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/proof/testenv"
)

// daemons are those of the processors of the tests that run.
var daemons = struct {
	sync.Mutex
	paths map[*evs.Processor]string
}{paths: map[*evs.Processor]string{}}

func init() { dialHome = dialDaemon }

func dialDaemon(t testing.TB, p *evs.Processor, o evs.HandleOptions) (*evs.Handle, error) {
	if time.Now().Year() == 2000 { // as in package synctest
		t.Skip("simulated time stands still while a goroutine waits for a socket")
	}
	daemons.Lock()
	defer daemons.Unlock()
	path := daemons.paths[p]
	if path == "" {
		path = filepath.Join(t.TempDir(), "s")
		l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
		if err != nil {
			return nil, err
		}
		s := daemon.NewServer(p, daemon.ServerOptions{Version: "test"})
		go s.Serve(l)
		t.Cleanup(func() {
			s.Close()
			daemons.Lock()
			delete(daemons.paths, p) // or its memory could not be used again
			daemons.Unlock()
		})
		daemons.paths[p] = path
	}
	return evs.Dial(t.Context(), path, o)
}

// embeddedOnly are tests of what a daemon does differently, or that look inside.
var embeddedOnly = []string{
	"TestReopen", // counts goroutines, of which the daemon has some for each client
	// There, who takes nothing holds up nobody, himself neither.
	// Nothing in these depends on where the handles are.
	"TestAddresses", "TestAdvice.*", "TestDisagreement", "TestMembersInTheLog", "TestOldBeacon", "TestPeerNames", "TestSplitDuringChange",
	"TestStartWithDroppedKey", "TestTooLargeAnnouncesNothing",
	"TestAddressSpace", "TestDefaultLog", "TestLeaveNeedsNoTimeOut", "TestCrowded.*", "TestMessagesToManyGroups",
	"TestNewFailureTimeoutTakesEffect", "TestStalledProcessorHasNoQuorum", "TestStallOfAllEndsInTheSameConfiguration",
	"TestCrawlingProcessorLosesTheQuorumInTime", "TestRestingProcessorIsStalledSooner", "TestQuorumCountsExpectedMembers",
	"TestOnlyExpectedExcludesAndAdmits", "TestSecretChangesWhenAllMembersHaveIt", "TestProcessorThatMissedASecretReturnsWithIt",
	"TestLastSecretWins", "TestCompressedMessagesInUse", "TestPollInSimulatedTime", "TestQueuesAreCounted",
	"TestPeersAreIntroducedOnALinkThatWorks", "TestAddressMovesToAnotherHost", "TestLinkWithTunnelIsReported",
	"TestNoCommonLinkIsReported", "TestLastWordOnALinkIsTrue", "TestLinksChangeWhileMessagesFlow",
	"TestLoopDoesNotWaitForTheKernel", "TestChangeOfPeerLinksPairsTheLinksAgain",
	"TestForgedDatagram", "TestDuplicateID.*", "TestChangeKey.*", "TestUseTwoKeysAtOnce", "TestDropKeyWhileApart", "TestJoinAfterChange",
	"TestBusyProgramMissesNothing", "TestSilentPrograms?", "TestEventsOfAClosedHandle", "TestIdleProgramIsNotSlow", "TestSlowProgramMaySend",
	"TestNoSenderIsHeldUp.*", "TestIdleReaderHoldsUpNobody", "TestShortQueueIsNotSlow", "TestRoute.*", "TestLastKeyChangeWins", "TestQueuedKeyChangeLoses", "TestReplayByReleasedMember",
	"TestHistoryInUse", "TestNoSilentGap", "TestManyWorkers",
	"TestCloseAfterErrSlow", "TestHungPrograms", "TestLentMessageInUse", "TestWaitingForAnotherHandle", "TestBurstForASmallQueue",
	"TestCrash", "TestJoinUnderLoad", "TestMissing", "TestPartitionAndMerge", "TestStalledApplication", "TestGroupChangesTogether",
	"TestLoanOverChanges", "TestRetiredKey", "TestStartAfterFalseChange", "TestBlockingCallsDoNotProlongAStop", "TestCloseAtHungDaemon",
	"TestLoopbackFollowsTheMembers", "TestFailedLinkIsReported", "TestLinkComesLateAndMoves",
	"TestWouldBlock", "TestBlockedSender", "TestNotReceived", "TestCallsInServe", "TestCloseWakes", "TestCloseWhileReceiving", "TestUnreceivedReleases",
}

// TestDaemonHome runs the tests of this package again, with handles that come
// from Dial.
func TestDaemonHome(t *testing.T) {
	testenv.Long(t)
	if *home != "embedded" {
		t.Skip("this is that run")
	}
	skip := append([]string{"TestDaemonHome"}, embeddedOnly...)
	limit := time.Duration(0) // none
	if end, ok := t.Deadline(); ok {
		limit = time.Until(end)
	}
	c := exec.CommandContext(t.Context(), os.Args[0], "-home=daemon", "-test.run=^Test", "-test.skip=^("+strings.Join(skip, "|")+")$", "-test.timeout="+limit.String())
	if testing.Short() {
		c.Args = append(c.Args, "-test.short")
	}
	var out bytes.Buffer
	c.Stdout, c.Stderr = &out, &out
	must(t, c.Start())
	t.Parallel() // only now, so that the process also runs beside the serial tests of later files (TestCrash is in an earlier one)
	if err := c.Wait(); err != nil {
		t.Errorf("%v\n%s", err, &out)
	}
}
