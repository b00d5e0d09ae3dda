package verify

import "fmt"

// Rule is one promise that the Checker checks. Its name, its sentence and the
// number of the property in the paper of Moser and others are the same in
// docs/promises.md.
//
// The comment of each rule has a small trace that breaks only this rule, one
// life per line:
//
//	1:            processor 1; 1/2 is its second life
//	!3A           it sends its message 3 as agreed (U unordered, F FIFO, S safe)
//	2.3A          it delivers message 3 of processor 2, which is agreed
//	2.3A@5.1      the same, and the event names configuration 5.1 instead of the current one
//	~6.1{1,2}     it enters the transitional configuration of 1 and 2 that leads to 6.1
//	+6.1{1,2}     it enters the regular configuration 6.1 of 1 and 2
//	?1,2          it is told that the programs 1 and 2 are the members of a group
//	running       it is still running at the end, and has received everything
type Rule uint8

const (
	//	1: +5.1{1,2} 2.1U !1U
	//	2: +5.1{1,2} 1.1U !1U
	Precedence Rule = iota + 1

	//	1: +5.1{1,2} 2.1A
	//	2: +5.1{1,2}
	Sent

	//	1: +5.1{1} !2A !1A
	SentOnce

	//	1: +5.1{1,2} !1A 1.1A
	//	2: +5.1{1,2} 1.1S
	Unchanged

	//	1: +5.1{1} !1A 1.1A 1.1A
	DeliveredOnce

	//	1: +5.1{1} !1A 1.1A ~6.1{1} +6.1{1} 1.1A
	OneConfiguration

	//	1: +5.1{1} !1U 1.1U@4.1
	InConfiguration

	//	1: +5.1{1} ~6.1{1} +7.1{1}
	ChangeOrder

	//	1: +5.1{1,2}
	//	2: +5.1{1,2,3}
	SameView

	//	1: +5.1{2,3}
	OwnView

	//	1:   +5.1{1}
	//	1/2: +5.1{1}
	EnteredOnce

	//	1: +5.1{1} ~6.1{1,2} +6.1{1,2}
	ExactChange

	//	1: +5.1{1,2} running
	//	2: +5.1{1,2}
	SameEnd

	//	1: +5.1{1,2} !1A ~6.1{1} +6.1{1} running
	//	2: +5.1{1,2} 1.1A
	SelfDelivery

	//	1: +5.1{1,2} !1F ~6.1{1,2} 1.1F +6.1{1,2}
	//	2: +5.1{1,2} ~6.1{1,2} +6.1{1,2}
	Atomicity

	//	1: +5.1{1,2} !1F !2F 1.1F 1.2F
	//	2: +5.1{1,2} 1.2F 1.1F
	FIFO

	//	1: +5.1{1,2,3} !1A 1.1A
	//	2: +5.1{1,2,3} 1.1A !1A
	//	3: +5.1{1,2,3} ~6.3{3} 2.1A +6.3{3}
	Causal

	//	1: +5.1{1,2} !1A 1.1A 2.1A
	//	2: +5.1{1,2} !1A 2.1A 1.1A
	Agreed

	//	1: +5.1{1,2,3} 3.1A 2.1A
	//	2: +5.1{1,2,3} !1A 2.1A
	//	3: +5.1{1,2,3} !1A
	NoGap

	//	1: +5.1{1,2} !1S 1.1S
	//	2: +5.1{1,2} ~6.2{2} +6.2{2}
	Safe

	//	1: +5.1{1,2,3} ~7.1{1,2,3} +7.1{1,2,3} !1S 1.1S ~9.1{1,2} +9.1{1,2,3}
	//	2: +5.1{1,2,3} ~7.1{1,2,3} +7.1{1,2,3} 1.1S ~9.1{1,2} +9.1{1,2,3}
	//	3: +5.1{1,2,3} ~9.1{3} +9.1{1,2,3}
	SafeEntered

	//	1: +5.1{1,2} !1A ?1,2 1.1A
	//	2: +5.1{1,2} 1.1A ?1,2
	SameMembers

	endOfRules
)

var ruleTexts = [endOfRules]struct{ name, property, promise string }{
	Precedence:       {"precedence", "1.1", "all events fit into one order in which each message is sent before it is delivered, and all processors that enter a configuration do so at one point of that order"},
	Sent:             {"sent", "1.3", "a delivered message was really sent by that life of its sender, in the configuration of the delivery or an earlier one"},
	SentOnce:         {"sent-once", "1.4", "a life sends each message once, with ascending numbers"},
	Unchanged:        {"unchanged", "1.3", "a message is delivered with the guarantee and to the groups that it was sent with"},
	DeliveredOnce:    {"delivered-once", "1.4", "a processor delivers a message at most once"},
	OneConfiguration: {"one-configuration", "1.4", "all deliveries of a message belong to the same regular configuration or to transitional ones that follow it"},
	InConfiguration:  {"in-configuration", "2.3", "a delivery names the last regular configuration that its processor entered"},
	ChangeOrder:      {"change-order", "2", "exactly one transitional event announces each regular configuration, except a life's first"},
	SameView:         {"same-view", "2", "all processors that enter a configuration are told the same members"},
	OwnView:          {"own-view", "2", "a processor is a member of each configuration that it enters"},
	EnteredOnce:      {"entered-once", "2", "a processor enters a configuration at most once"},
	ExactChange:      {"exact-change", "2", "a configuration event lists exactly the processors that stayed, left and joined"},
	SameEnd:          {"same-end", "2.1", "once faults have ended, all members of a running processor's last configuration are still in that configuration"},
	SelfDelivery:     {"self-delivery", "3", "a processor delivers its own messages unless it fails"},
	Atomicity:        {"atomicity", "4", "processors that go together from one configuration to the next deliver the same messages before the transitional event, and the same after it"},
	FIFO:             {"fifo", "", "a processor delivers a FIFO, agreed or safe message after all such messages that its sender sent earlier in the configuration"},
	Causal:           {"causal", "5", "a processor delivers an agreed or safe message after all such messages that its sender had delivered when it sent it"},
	Agreed:           {"agreed", "6.1, 6.2", "all processors deliver agreed and safe messages in the same order, except those whose place in the order was lost with the sequencer"},
	NoGap:            {"no-gap", "6.3", "a processor skips a message of the agreed order only if the sender is outside that processor's configuration"},
	Safe:             {"safe", "7.1", "every member of the configuration in which a safe message is delivered delivers it unless it fails"},
	SafeEntered:      {"safe-entered", "7.2", "a safe message is delivered in a regular configuration only if all members have entered it"},
	SameMembers:      {"same-members", "", "processors see the same members of a group at each point of the agreed order, including the start of a configuration"},
}

// Rules returns all rules in the order of the paper.
func Rules() []Rule {
	all := make([]Rule, 0, endOfRules-1)
	for r := Rule(1); r < endOfRules; r++ {
		all = append(all, r)
	}
	return all
}

// String returns the name of the rule.
func (r Rule) String() string {
	if r == 0 || r >= endOfRules {
		return fmt.Sprint("?", uint8(r))
	}
	return ruleTexts[r].name
}

// Property returns the number of the property in "Extended Virtual Synchrony"
// by Moser, Amir, Melliar-Smith and Agarwal, or "" for FIFO, which the paper does
// not have.
func (r Rule) Property() string { return ruleTexts[r%endOfRules].property }

// Promise returns the sentence that the rule checks.
func (r Rule) Promise() string { return ruleTexts[r%endOfRules].promise }

// MarshalText returns the name of the rule.
func (r Rule) MarshalText() ([]byte, error) { return []byte(r.String()), nil }
