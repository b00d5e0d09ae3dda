package evs_test

import (
	"testing"
	"time"

	"stampede/evs"
)

const microsecond = time.Microsecond

// slowSender returns a host without GSO that floods with messages of a size, or sends nothing if that is 0.
func slowSender(size int) *costlyHost {
	return &costlyHost{sendTime: 6 * microsecond, receiveTime: microsecond, size: size}
}

// lightSender returns a host without GSO that sends a short message each millisecond.
func lightSender() *costlyHost {
	h := slowSender(64)
	h.interval = time.Millisecond
	return h
}

func largeWindow(c *evs.Config) { c.Limits.WindowBytes = 3000 << 10 }

func TestSlowFloodLeavesInShortSends(t *testing.T) {
	flooder := slowSender(1350)
	runCostly(t, 50*time.Millisecond, nil, flooder, slowSender(0), slowSender(0))
	if n := flooder.net; n.inLongSends > n.sent/10 {
		t.Errorf("%d of %d datagrams have left in sends of more than 1 ms", n.inLongSends, n.sent)
	}
}

// The message waits for the rest of the sequencer's present step. Its stamp does not wait for the data of the next one.
func TestLightSenderWaitsForOneShortStep(t *testing.T) {
	flooder, light := slowSender(1350), lightSender()
	light.receiveTime = 0
	flooder.leavesInTurn = true
	runCostly(t, 100*time.Millisecond, nil, flooder, light, slowSender(0))
	t.Log(light.medianLatency())
	if got := light.medianLatency(); got > 550*microsecond {
		t.Errorf("the median latency beside a flood is %v", got)
	}
}

func TestLightSenderDoesNotWaitForItsOwnDrain(t *testing.T) {
	light := lightSender()
	light.receiveTime = 4 * microsecond // It is never done with receiving, and one receive takes 256 µs.
	runCostly(t, 100*time.Millisecond, func(c *evs.Config) { c.Protocol.MoveSequencer = evs.SwitchOff }, light, slowSender(1350), slowSender(1350))
	t.Log(light.latencies[len(light.latencies)*9/10])
	if got := light.latencies[len(light.latencies)*9/10]; got > 320*microsecond {
		t.Errorf("a tenth of the sequencer's messages take %v or more", got)
	}
}

// Round trips are measured from the time in an Ack. So that must be the time of the pass's last receive.
func TestAcksCarryTheTimeOfTheLastReceive(t *testing.T) {
	flooder, slow := slowSender(1350), slowSender(0)
	flooder.sendTime = 2 * microsecond
	slow.receiveTime = 7 * microsecond
	runCostly(t, 50*time.Millisecond, nil, flooder, slowSender(0), slow)
	if n := slow.net; n.longestQueue < 200 || n.maxAckAge-n.minAckAge > 100_000 {
		t.Errorf("the time in an Ack was %v old; %d datagrams have waited", time.Duration(n.maxAckAge-n.minAckAge), n.longestQueue)
	}
}

// A flood in limited steps may never use up its credit, and a host that drains for long may seem silent. In both cases the flood
// would go on without the slow host.
func TestFloodWaitsForASlowHost(t *testing.T) {
	for _, receiveTime := range []time.Duration{12 * microsecond, 30 * microsecond} {
		hosts := []*costlyHost{slowSender(1350), slowSender(0), slowSender(0)}
		for _, h := range hosts {
			h.buffer = 2000
		}
		slow := hosts[2]
		slow.receiveTime = receiveTime
		runCostly(t, 150*time.Millisecond, nil, hosts...)
		if n := slow.net.longestQueue; n > 900 { // A share has 700.
			t.Errorf("%d datagrams have waited at a host that takes %v for each", n, receiveTime)
		}
	}
}

func TestSlowHostKeepsItsShareOfAFlood(t *testing.T) {
	hosts := []*costlyHost{slowSender(1350), slowSender(1350), slowSender(1350)}
	for _, h := range hosts {
		h.merges = true
		h.receiveTime = microsecond / 2
	}
	slow := hosts[2]
	slow.receiveTime = 3 * microsecond
	runCostly(t, 100*time.Millisecond, largeWindow, hosts...)
	if len(slow.latencies) < slow.messages/5 {
		t.Errorf("the slow host has sent %d of %d messages", len(slow.latencies), slow.messages)
	}
}

func TestCostlyServeKeepsItsBatches(t *testing.T) {
	flooder := slowSender(1350)
	flooder.serveTime = 2 * time.Millisecond
	runCostly(t, 200*time.Millisecond, nil, flooder, slowSender(0), slowSender(0))
	if each := flooder.messages / flooder.serveCalls; each < 150 {
		t.Errorf("a call has %d messages on average", each)
	}
}

// In limited steps, the last datagram of a message would wait for more messages, because a member lags.
func TestLongMessageLeavesInOneStep(t *testing.T) {
	sender, far := slowSender(150_000), slowSender(0)
	sender.interval = 20 * time.Millisecond
	far.distance = 30 * time.Millisecond
	runCostly(t, 2*time.Second, nil, sender, slowSender(0), far)
	if got := sender.medianLatency(); got > time.Millisecond {
		t.Errorf("the median latency is %v", got)
	}
}

// Each burst overflows the send queue, but fits the window. So nobody waits for the distant member.
func TestBurstsInLimitedStepsBlameNoDistantMember(t *testing.T) {
	sender, far := slowSender(1350), slowSender(0)
	sender.burst = 400
	sender.interval = 100 * time.Millisecond
	far.distance = 30 * time.Millisecond
	runCostly(t, 5500*time.Millisecond, largeWindow, sender, slowSender(0), far)
	for _, o := range sender.stats.Others {
		if o.Slow != "" {
			t.Errorf("processor %d is said to hold the senders back: %s", o.ID, o.Slow)
		}
	}
}
