package contract

import "testing"

// A row is an interface, with a cell for each promise.
type row struct {
	name   string
	covers []string // what TestEachInterfaceHasARow finds of it in the source
	client client   // for the cells that run programs

	end, input, buffer, cancel, reader, output, rejoin cell
}

// A cell says why a promise holds, or why it need not. The zero value fails the test.
type cell struct {
	checks    []check
	tests     []string // tests of other packages that prove the promise, each as "DIRECTORY NAME"
	absence   string   // why the promise has no subject in this interface
	exemption string   // what happens instead of the promise; the manual shows it
}

type check func(*testing.T, client)

func holds(checks ...check) cell    { return cell{checks: checks} }
func provenBy(tests ...string) cell { return cell{tests: tests} }
func absent(reason string) cell     { return cell{absence: reason} }
func exempt(reason string) cell     { return cell{exemption: reason} }

func (c cell) and(tests ...string) cell {
	c.tests = tests
	return c
}

var (
	sendsNothing    = absent("it accepts nothing that it delivers later")
	takesNoData     = absent("it takes no data")
	takesNoBuffer   = absent("it takes no memory of its caller")
	cannotCancel    = absent("no call can be cancelled")
	receivesNothing = absent("it has no events")
	writesNothing   = absent("it writes no output")
	leftToClient    = absent("it leaves that to package client")
	joinsNothing    = absent("it cannot leave a group and join it again")

	keepsUnread = exempt("A leave drops nothing, so older messages can precede the gap. Group changes mark its place.")
)

// daemonClient returns the row of a library that keeps all promises through a daemon.
func daemonClient(name string, c client, covers ...string) row {
	return row{
		name: name, covers: covers, client: c,
		end:    holds(successfulSendsArrive, closeInALongStopReportsNoLoss),
		input:  holds(wrongInputIsRefused),
		buffer: holds(bufferCanBeRefilled),
		cancel: holds(cancelledSendIsWholeOrAbsent, cancelledReceiveLosesNothing),
		reader: holds(readerGetsAllOrIsTold, killedDaemonIsNoOrderlyStop),
		output: writesNothing,
		rejoin: holds(rejoinBringsNothingStale),
	}
}

// commander returns the row of an interface that gives commands to a service.
func commander(name string, c client, end cell, covers ...string) row {
	c.service = true
	return row{
		name: name, covers: covers, client: c, end: end,
		input:  holds(wrongInputIsRefused),
		buffer: holds(bufferCanBeRefilled),
		cancel: holds(cancelledSendIsWholeOrAbsent),
		reader: receivesNothing, output: writesNothing, rejoin: joinsNothing,
	}
}

func (r row) with(change func(*row)) row {
	change(&r)
	return r
}

var rows = []row{
	daemonClient("Go, `Dial`", goClient, "evs.Handle").with(func(r *row) {
		r.end = r.end.and("internal/daemon TestStopBesideAReaderWithHoldLosesNoMessage")
	}),
	daemonClient("Go, `SocketOnly`", socketOnly),
	daemonClient("Go, embedded", embedded, "evs.Processor").with(func(r *row) {
		r.end = holds(successfulSendsArrive)
		r.reader = provenBy("evs TestEventsAfterLeave", "evs TestCloseAfterErrSlow")
		r.rejoin = keepsUnread
	}),
	daemonClient("libevs", libevs, "evs/libevs").with(func(r *row) { r.rejoin = keepsUnread }),
	daemonClient("libcpg", libcpg, "evs/corosync").with(func(r *row) {
		r.cancel = cannotCancel
		r.reader = holds(steadyReaderOfLibcpgGetsAll).and("internal/daemon TestLostBacklogOfLibcpgIsLoggedAndCounted")
		r.rejoin = keepsUnread
	}),
	daemonClient("Python", python, "stampede.Connection"),
	daemonClient("asyncio", asyncio, "stampede.aio.Connection"),
	daemonClient("Node.js", node, "node.Connection"),
	{
		name: "`evs/engine`", covers: []string{"evs/engine.Processor"},
		end:    provenBy("evs/engine TestLeave", "evs/engine TestLeaveDuringPartitionIsUnconfirmed"),
		input:  provenBy("evs/engine TestWrongMessages"),
		buffer: provenBy("evs/engine TestSendCopiesItsMessage"),
		reader: provenBy("evs/engine TestFaults"),
		cancel: cannotCancel, output: writesNothing, rejoin: joinsNothing,
	},
	{
		name: "`sock`", covers: []string{"sock.Socket"},
		end:    provenBy("sock TestEachDatagramLeavesOnceOrIsCounted"),
		input:  exempt("A datagram that is too long is only counted."),
		buffer: provenBy("sock TestEachDatagramLeavesOnceOrIsCounted"),
		cancel: provenBy("sock TestContextEndsReceive", "sock TestReceiveMissesNothing"),
		reader: exempt("UDP loses datagrams. Those that this host drops are counted."),
		output: writesNothing, rejoin: joinsNothing,
	},
	{
		name: "`send`", covers: []string{"client_send.go"}, client: shell,
		end:    holds(successfulSendsArrive),
		input:  provenBy("cmd/stampede TestSendTooLong"),
		cancel: holds(signalLeavesWholeMessages),
		output: holds(fullDiskFails("send", "--json", "--group", group, "text")),
		buffer: takesNoBuffer, reader: receivesNothing, rejoin: joinsNothing,
	},
	{
		name: "`recv`, `monitor`", covers: []string{"client_recv.go"}, client: otherVerb,
		cancel: provenBy("cmd/stampede TestSignalPrintsTheBacklogUnlessASecondFollows"),
		reader: holds(readerGetsAllOrIsTold, recvShowsAGap).and("cmd/stampede TestMonitor"),
		output: holds(fullDiskFails("recv", group), fullDiskFails("monitor")),
		end:    sendsNothing, input: takesNoData, buffer: takesNoBuffer, rejoin: joinsNothing,
	},
	{
		name: "`chat`", covers: []string{"client_chat.go"}, client: otherVerb,
		end:    holds(chatFailsWithUnsentLines),
		input:  holds(chatRefusesALongLine),
		cancel: holds(chatFailsWithUnsentLines),
		reader: provenBy("cmd/stampede TestChat", "cmd/stampede TestExitStatusWhenTheDaemonEnds"),
		output: holds(fullDiskFails("chat", group)),
		buffer: takesNoBuffer, rejoin: joinsNothing,
	},
	commander("`Replica.Do`", ownReplica("do"), sendsNothing),
	commander("`Stream`, `Replica.Close`", ownReplica("stream"),
		holds(commandsOutlast("close"), commandsOutlast("close-replica")).and("evs/replica TestCloseReportsWhatIsLeft"),
		"evs/replica.Stream", "evs/replica.Replica"),
	commander("Go `Client`", client{probe: goProbe("client")},
		holds(commandsOutlast("close")).and("evs/replica/client TestCloseDeliversTheCommandsOfConcurrentSends",
			"evs/replica/client TestCloseWithoutAServiceWaitsOnlyForSends"),
		"evs/replica/client.Client"),
	commander("Python `Client`", client{probe: pythonProbe("client")},
		holds(commandsOutlast("close"), commandsOutlast("drop"), commandsOutlast("keep")), "stampede.Client"),
	commander("asyncio `Client`", client{probe: pythonProbe("aio-client")},
		holds(commandsOutlast("close"), commandsOutlast("drop"), commandsOutlast("keep"), exitWithoutAServiceReports), "stampede.aio.Client"),
	{
		name: "Go `Reader`, `Follow`", covers: []string{"evs/replica/client.Reader"},
		client: client{probe: goProbe("reader"), service: true},
		input:  holds(wrongInputIsRefused),
		buffer: holds(bufferCanBeRefilled),
		cancel: provenBy("evs/replica/client TestQueryEndsWithItsContextOrReader"),
		reader: provenBy("evs/replica/client TestSlowFollower", "evs/replica/client TestQueryFailsAfterItsFirstByte"),
		output: provenBy("evs/replica/client TestQueryFailsWithItsWriter"),
		end:    sendsNothing, rejoin: joinsNothing,
	},
	{
		name:   "Python `Reader`, `Follower`",
		covers: []string{"stampede.Reader", "stampede.Follower", "stampede.aio.Reader", "stampede.aio.Follower"},
		client: client{probe: pythonProbe("aio-reader"), service: true},
		input:  holds(wrongInputIsRefused),
		buffer: holds(bufferCanBeRefilled),
		cancel: provenBy("evs/python/tests test_signals_lose_no_event", "evs/python/tests test_tasks_share_a_reader"),
		reader: provenBy("evs/python/tests test_commands_and_events_survive_a_replica", "evs/python/tests test_refusals"),
		end:    sendsNothing, output: writesNothing, rejoin: joinsNothing,
	},
	{
		name:   "`replica backup`, `restore`",
		end:    provenBy("cmd/stampede TestBackupToStandardOutputSucceedsOnlyIfItCanBeRestored"),
		input:  provenBy("cmd/stampede TestBackupPassesThroughStandardStreams"),
		cancel: provenBy("cmd/stampede TestSignalEndsARestoreFromAStalledPipe"),
		output: provenBy("cmd/stampede TestRestoreOntoAFullDiskCanBeRepeated"),
		buffer: takesNoBuffer, reader: receivesNothing, rejoin: joinsNothing,
	},
	{
		name:   "example `exchange`",
		output: provenBy("examples/exchange TestClientsFailWithTheirOutput"),
		end:    sendsNothing, input: leftToClient, buffer: takesNoBuffer, cancel: leftToClient, reader: leftToClient, rejoin: joinsNothing,
	},
}
