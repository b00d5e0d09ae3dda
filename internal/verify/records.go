package verify

import (
	"cmp"
	"encoding/binary"
	"slices"

	"stampede/internal/verify/trace"
)

// none is an index that refers to nothing.
const none int32 = -1

// records holds everything that was added. There are many events and messages:
// they refer to others by index, so that an event takes 8 bytes and the garbage
// collector can skip them. There are few of the others, and they use pointers.
type records struct {
	lives       []*life
	stays       []*stay
	configs     []*config
	transitions []*transition
	messages    []message

	lifeOf       map[trace.Processor]*life
	processorOf  map[uint32]*processor
	configOf     map[trace.Config]*config
	transitionOf map[[2]*config]*transition
	stayOf       map[stayKey]*stay // each processor's stay in each configuration; if it enters one twice, the first stay
	groupsOf     map[string]int32  // interned id, from 1, of each distinct list of names (groups or programs), by its encoding
	key          []byte            // scratch buffer in which a list of names is encoded as a key of groupsOf
}

type stayKey struct {
	p *processor
	c *config
}

// event is one event of a life.
type event struct {
	code uint32 // kind of the event in the upper 4 bits, and an index whose meaning depends on the kind in the lower 28
	line uint32 // line number of the event in its trace file, or its position in the trace if there is no file
}

type kind uint32

const (
	startEvent      kind = iota
	sendEvent            // the processor sends a message; the event holds the message's index
	deliverEvent         // the processor delivers a message; the event holds the message's index
	invalidDelivery      // a delivery that broke a rule and is ignored from then on; the event holds the message's index
	enterEvent           // the processor enters a regular configuration; the event holds the index of the stay that begins
	transitEvent         // the processor enters a transitional configuration; the event holds the index of its current stay
	invalidTransit       // a transitional event outside a regular configuration; the event holds the index of the configuration it names
	leaveEvent
	groupEvent // the members of a group have changed; the event holds the interned id of the change (see groupsOf)
)

const (
	indexBits = 28
	maxIndex  = 1<<indexBits - 1
)

func (e event) kind() kind   { return kind(e.code >> indexBits) }
func (e event) index() int32 { return int32(e.code & maxIndex) }

func (e *event) setKind(k kind) { e.code = uint32(k)<<indexBits | e.code&maxIndex }

// processor is all lives with one id.
type processor struct {
	id     uint32
	traced int         // number of the processor's incarnations for which there is a trace
	mark   int32       // id of the temporary set to which the processor currently belongs; see Checker.newSet
	via    *transition // transitional configuration by which the processor reaches the configuration that checkOrigins is checking
}

// life is one incarnation of a processor.
type life struct {
	index     int32
	who       trace.Processor
	processor *processor
	file      string
	phase     phase
	events    []event
	numbered  []int32 // indexes of this sender's messages, sorted by their sequence number
	stay      *stay   // the processor's stay in the regular configuration that it entered last; nil before the first
	running   bool    // whether the processor is known to be still running at the end of its trace; see Checker.SetRunning
	truncated bool    // whether the trace may lack the processor's last events; see Checker.SetTruncated
	lastSent  int32   // index of the message with the highest sequence number that the processor has sent, or none
	lastFIFO  int32   // index of the last message that the processor has sent as FIFO, agreed or safe, or none

	lastOrdered int32                  // index of the last agreed or safe message that the processor delivered in its current configuration, or none
	members     map[string]groupChange // latest change of each group's members that the processor has seen, by group name

	replayed int32 // number of the processor's events that checkPrecedence has replayed
}

// phase is how far a life has come.
type phase uint8

const (
	untraced     phase = iota // the processor is known only as a sender in other traces; its own trace has not been seen yet
	starting                  // the processor has started, but not yet entered a configuration
	regular                   // the processor is in a regular configuration
	transitional              // the processor is between a transitional event and the next regular configuration
	gone                      // the processor has left the cluster
)

// stay is the time that a life spends in a regular configuration and in the
// transitional one after it.
type stay struct {
	index      int32
	life       *life
	config     *config
	begin      int32       // index of the event with which the processor entered the configuration
	transitAt  int32       // index of the processor's transitional event in this configuration; if there is none, Finish sets it to the end index
	end        int32       // index of the event with which the processor entered the next configuration, or its number of events
	prev, next *stay       // this incarnation's stays in the regular configurations that it entered just before and after; nil in its first, and its last
	transition *transition // transitional configuration through which the processor left this configuration; nil if none
	left       []uint32    // ids of the processors that were reported to have left when this configuration was entered
	ordered    int32       // number of agreed and safe messages that the processor delivered here before the transitional event
	groups     []groupChange
	repeated   bool // whether the processor had entered this configuration before, a violation after which the stay is ignored
}

// config is a regular configuration.
type config struct {
	index   int32
	id      trace.Config
	members []uint32 // ids of the configuration's members; nil if no trace enters it
	stays   []*stay
	groups  map[string]groupChange // each group's members when the configuration began, by group name, from the first trace that knows the group
	in, out []*transition          // transitional configurations that lead to this configuration, and away from it
	mark    int32
}

// transition is a transitional configuration. It has no name of its own: the
// regular configurations before and after it identify it.
type transition struct {
	from, to *config
	members  []uint32
	stays    []*stay // stays (times as a member) in the old configuration of the processors that left it through this transitional one
}

// message is what is known of one message.
type message struct {
	number    uint64
	life      int32 // index in records.lives of the incarnation that sent the message
	sentAt    int32 // index of the message's send event among its sender's events, or none
	before    int32 // index of the sender's previous FIFO, agreed or safe message; none if there is none, or if this message is unordered
	config    int32 // index of the configuration in which the message's first valid delivery happened, or none
	first     place // trace event of the message's first valid delivery; nowhere if there is none
	declared  place // first trace event that stated the message's guarantee and groups; later events must agree with it
	groups    int32 // interned id of the message's destination groups (see groupsOf); 0 if the trace does not list them
	guarantee trace.Guarantee
	own       bool // whether the sender has delivered the message to itself

	// Valid while its configuration is checked:
	mark   int32 // id of the temporary set to which the message currently belongs; see Checker.newSet
	rank   int32 // position among the agreed and safe messages delivered in its regular configuration, from 1; 0 if it is not among them
	during int32 // index of the regular configuration in which the message was sent; none if it was sent outside one, as in a transitional one
	known  int32 // number of agreed and safe messages that the sender had delivered in its configuration when it sent this one
	node   int32 // index of the message's node in the graph of delivery order
}

// ordered reports whether the message has a place in the agreed order.
func (m *message) ordered() bool { return m.guarantee >= trace.Agreed }

// place is an event of a life.
type place struct{ life, at int32 }

var nowhere = place{none, none}

func (r *records) life(who trace.Processor) *life {
	l := r.lifeOf[who]
	if l == nil {
		l = &life{index: int32(len(r.lives)), who: who, processor: r.processor(who.ID), lastSent: none, lastFIFO: none, lastOrdered: none}
		r.lives = append(r.lives, l)
		r.lifeOf[who] = l
	}
	return l
}

func (r *records) processor(id uint32) *processor {
	p := r.processorOf[id]
	if p == nil {
		p = &processor{id: id}
		r.processorOf[id] = p
	}
	return p
}

func (r *records) config(id trace.Config) *config {
	c := r.configOf[id]
	if c == nil {
		c = &config{index: int32(len(r.configs)), id: id}
		r.configs = append(r.configs, c)
		r.configOf[id] = c
	}
	return c
}

func (r *records) transition(from, to *config) *transition {
	t := r.transitionOf[[2]*config{from, to}]
	if t == nil {
		t = &transition{from: from, to: to}
		r.transitions = append(r.transitions, t)
		r.transitionOf[[2]*config{from, to}] = t
		from.out, to.in = append(from.out, t), append(to.in, t)
	}
	return t
}

// enter begins a stay of the life in the configuration with its next event.
func (r *records) enter(l *life, c *config) *stay {
	s := &stay{index: int32(len(r.stays)), life: l, config: c, begin: int32(len(l.events)), prev: l.stay}
	if s.prev != nil {
		s.prev.next, s.prev.end = s, s.begin
	}
	l.stay = s
	r.stays = append(r.stays, s)
	if key := (stayKey{l.processor, c}); r.stayOf[key] == nil {
		r.stayOf[key] = s
		c.stays = append(c.stays, s)
	} else {
		s.repeated = true
	}
	return s
}

// message returns the index of a message. Numbers usually count from 1, and then
// the number is the position.
func (r *records) message(l *life, number uint64) int32 {
	if at := number - 1; at < uint64(len(l.numbered)) && r.messages[l.numbered[at]].number == number {
		return l.numbered[at]
	}
	at, found := slices.BinarySearchFunc(l.numbered, number, func(m int32, number uint64) int {
		return cmp.Compare(r.messages[m].number, number)
	})
	if found {
		return l.numbered[at]
	}
	m := int32(len(r.messages))
	r.messages = append(r.messages, message{
		number: number, life: l.index, sentAt: none, before: none, config: none, first: nowhere, declared: nowhere, during: none,
	})
	l.numbered = slices.Insert(l.numbered, at, m)
	return m
}

// name returns the message as traces name it.
func (r *records) name(m int32) trace.Message {
	return trace.Message{Sender: r.sender(m).who, Number: r.messages[m].number}
}

func (r *records) sender(m int32) *life { return r.lives[r.messages[m].life] }

// groups returns a number that is the same for equal lists, and 0 for an empty one.
func (r *records) groups(names []string) int32 {
	if len(names) == 0 {
		return 0
	}
	r.key = r.key[:0]
	for _, name := range names {
		r.key = binary.AppendUvarint(r.key, uint64(len(name)))
		r.key = append(r.key, name...)
	}
	n, ok := r.groupsOf[string(r.key)]
	if !ok {
		n = int32(len(r.groupsOf)) + 1
		r.groupsOf[string(r.key)] = n
	}
	return n
}

// contains reports whether the ascending ids contain id.
func contains(ids []uint32, id uint32) bool {
	_, found := slices.BinarySearch(ids, id)
	return found
}
