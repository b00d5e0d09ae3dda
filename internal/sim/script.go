package sim

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"stampede/wire"
)

// Script describes a world as text. The package documentation has the language.
type Script struct {
	Name       string
	Lines      []Line
	Processors []wire.ProcessorID // ids of the simulated processors, in ascending order
	Seed       uint64             // seed of the random numbers for the simulated network and traffic
	networks   int                // number of simulated networks
	settings   map[wire.ProcessorID]settings
	voters     []wire.ProcessorID // initial voters of the simulated replicated service; nil if the script has no service
	stray      wire.ProcessorID   // processor that founds a second, unrelated service with the same name; 0 = none
	versions   int                // highest version that replicas of the simulated service may run
	product    bool               // whether replicas have the settings of the product, instead of small ones that reach rare cases
	lies       bool               // whether the script has a command that forges datagrams (lie or forge)
	replays    bool               // whether the script has a command that repeats datagrams (replay or mirror)
}

// Line is one line of a script.
type Line struct {
	Number  int // line number in the script, from 1
	Text    string
	at      int64   // simulated ns since the start before which the script line must not run; -1 = no such time
	verb    string  // first word of the command
	command command // parsed command of the script line; nil if the line has nothing to run
}

// A command is what one line does. To add one, write a type and put it into the table
// commands. Most commands are structs: the parser fills their exported fields with the
// arguments of the line, and tags tell it how. For example, "handoff 1 to 2" and
// "crash 1 3 sending 5" are
//
//	type handOff struct {
//		From wire.ProcessorID
//		To   wire.ProcessorID `after:"to"` // the word to must come first
//	}
//
//	type crash struct {
//		IDs     []wire.ProcessorID
//		Sending *int `option:"sending"` // optional: nil if the word is missing
//		After   *int `option:"after"`
//	}
//
// Options can be in any order after the other arguments. A bool option is true if its
// word is there, and the option "*" gets words that are no others. The tag range limits a
// number or a duration, and choice has the words for false and true. A field whose type
// has a method parse reads its words itself.
type command interface {
	run(w *world)
}

// A declaration is a command that takes effect when the script is parsed.
type declaration interface {
	declare(s *Script) error
}

// An argument is a type that reads its own words.
type argument interface {
	parse(p *parser)
}

// action is a command without arguments.
type action func(w *world)

func (a action) run(w *world) { a(w) }

// Limits of a script. Most of the memory that processors reserve is never touched.
const (
	maxProcessors   = 512
	maxLines        = 100_000
	maxReservedEach = 4 << 30   // limit of the bytes of memory that one simulated processor may reserve
	maxReserved     = 256 << 30 // limit of the bytes that all simulated processors may reserve; enough for maxProcessors with default settings
)

// Parse parses a script. Errors name the line.
func Parse(name, text string) (*Script, error) {
	s := &Script{Name: name, Seed: 1, networks: 1, settings: map[wire.ProcessorID]settings{}}
	if text = strings.TrimRight(text, "\n"); strings.Count(text, "\n") >= maxLines {
		return nil, fmt.Errorf("%s: the script has more than %d lines, which is the limit", name, maxLines)
	}
	for i, text := range strings.Split(text, "\n") {
		l := Line{Number: i + 1, Text: text, at: -1}
		text, _, _ := strings.Cut(text, "#")
		p := &parser{words: strings.Fields(text), script: s}
		if len(p.words) > 0 {
			p.line(&l)
		}
		if p.err != nil {
			return nil, fmt.Errorf("%s:%d: %w", name, l.Number, p.err)
		}
		s.Lines = append(s.Lines, l)
	}
	if len(s.Processors) == 0 {
		return nil, fmt.Errorf("%s: the script is empty; its first command must be processors", name)
	}
	return s, s.checkMemory()
}

// checkMemory returns an error if the settings make the processors reserve too much memory.
func (s *Script) checkMemory() error {
	var all int64
	for _, id := range s.Processors {
		var own int64
		for _, bytes := range (&node{set: s.settings[id]}).reserved(len(s.Processors)) {
			own += bytes
		}
		if all += own; own > maxReservedEach || all > maxReserved {
			return fmt.Errorf("%s: the settings need more than %d GiB for one processor or %d GiB for all, which are the limits: lower message, pool, history or spare",
				s.Name, maxReservedEach>>30, maxReserved>>30)
		}
	}
	return nil
}

// Text returns the script as it was written.
func (s *Script) Text() string { return strings.Join(s.texts(), "\n") + "\n" }

func (s *Script) texts() []string {
	texts := make([]string, len(s.Lines))
	for i := range s.Lines {
		texts[i] = s.Lines[i].Text
	}
	return texts
}

// processors is the first command of a script: processors 1 2 3
type processors struct{ IDs newIDs }

type newIDs []wire.ProcessorID

func (ids *newIDs) parse(p *parser) {
	for len(p.words) > 0 {
		*ids = append(*ids, wire.ProcessorID(p.number("1..16777215")))
	}
}

func (c processors) declare(s *Script) error {
	if len(s.Processors) > 0 {
		return errors.New("the processors are already declared")
	}
	s.Processors = c.IDs
	slices.Sort(s.Processors)
	if len(slices.Compact(slices.Clone(s.Processors))) < len(s.Processors) {
		return errors.New("a processor is named twice")
	}
	if len(s.Processors) > maxProcessors {
		return fmt.Errorf("%d processors are more than %d", len(s.Processors), maxProcessors)
	}
	for _, id := range s.Processors {
		s.settings[id] = defaultSettings
	}
	return nil
}

// seed sets the seed of the network's random numbers: seed 7
type seed struct {
	Seed uint64 `range:"0..4611686018427387904"`
}

func (c seed) declare(s *Script) error {
	s.Seed = c.Seed
	return nil
}

// parser parses the words of a line. It keeps the first error, and has no words
// left after it.
type parser struct {
	words  []string
	err    error
	script *Script
}

func (p *parser) line(l *Line) {
	if p.accept("at") {
		l.at = int64(p.duration(""))
	}
	if len(p.script.Processors) == 0 && p.peek() != "processors" {
		p.fail("the first command must be processors")
	}
	l.verb = p.peek()
	l.command = p.command()
	if len(p.words) > 0 {
		p.fail("unexpected %q", strings.Join(p.words, " "))
	}
}

func (p *parser) command() command {
	name := p.next()
	prototype, ok := commands[name]
	if !ok {
		p.fail("unknown command %q", name)
		return nil
	}
	c := reflect.New(reflect.TypeOf(prototype)).Elem()
	c.Set(reflect.ValueOf(prototype))
	if c.Kind() == reflect.Struct {
		p.fields(c)
	}
	switch c := c.Interface().(type) {
	case declaration:
		if p.err == nil {
			p.err = c.declare(p.script)
		}
	case command:
		switch c.(type) {
		case replay, mirror:
			p.script.replays = true
		}
		return c
	}
	return nil
}

// fieldsOf parses the exported fields of the struct to which s points; see command.
func (p *parser) fieldsOf(s any) { p.fields(reflect.ValueOf(s).Elem()) }

func (p *parser) fields(s reflect.Value) {
	syntax := syntaxOf(s.Type())
	for _, f := range syntax.required {
		if word, ok := f.Tag.Lookup("after"); ok && !p.accept(word) {
			p.missing(strconv.Quote(word))
		}
		p.value(s.FieldByIndex(f.Index), f.Tag)
	}
	for len(p.words) > 0 {
		f, ok := syntax.options[p.peek()]
		if ok {
			p.next()
		} else if f, ok = syntax.options["*"]; !ok {
			return
		}
		p.value(s.FieldByIndex(f.Index), f.Tag)
	}
}

// syntax has the fields of a struct that a script can set.
type syntax struct {
	required []reflect.StructField          // fields that must be given, in this order
	options  map[string]reflect.StructField // optional fields, by the word that introduces them
}

// syntaxes has the *syntax of each reflect.Type that was parsed. Reading the tags takes longer than parsing a line.
var syntaxes sync.Map

func syntaxOf(t reflect.Type) *syntax {
	if s, ok := syntaxes.Load(t); ok {
		return s.(*syntax)
	}
	s := &syntax{options: map[string]reflect.StructField{}}
	for f := range t.Fields() {
		if option, ok := f.Tag.Lookup("option"); ok {
			s.options[option] = f
		} else if f.IsExported() {
			s.required = append(s.required, f)
		}
	}
	syntaxes.Store(t, s)
	return s
}

// value parses one field.
func (p *parser) value(v reflect.Value, tag reflect.StructTag) {
	if v.Kind() == reflect.Pointer {
		v.Set(reflect.New(v.Type().Elem()))
		v = v.Elem()
	}
	limits := tag.Get("range")
	switch v := v.Addr().Interface().(type) {
	case argument:
		v.parse(p)
	case *wire.ProcessorID:
		*v = p.id()
	case *[]wire.ProcessorID:
		*v = p.ids()
	case *wire.Codec:
		*v = wire.Codec(p.oneOf("off", "s2", "zstd"))
	case *string:
		*v = p.next()
	case *bool:
		choice := strings.Fields(tag.Get("choice"))
		*v = len(choice) == 0 || p.oneOf(choice...) == 1
	case *float64:
		*v = p.percent()
	case *time.Duration:
		*v = p.duration(limits)
	case *span:
		*v = p.span(limits)
	case *int:
		*v = int(p.number(limits))
	case *int64:
		*v = p.number(limits)
	case *uint64:
		*v = uint64(p.number(limits))
	default:
		panic(fmt.Sprintf("a command has a field of type %T", v))
	}
}

func (p *parser) fail(format string, args ...any) {
	if p.err == nil {
		p.err, p.words = fmt.Errorf(format, args...), nil
	}
}

// missing fails because an argument is not there.
func (p *parser) missing(what string) {
	if len(p.words) == 0 {
		p.fail("expected %s at the end", what)
	}
	p.fail("expected %s before %q", what, strings.Join(p.words, " "))
}

func (p *parser) peek() string {
	if len(p.words) == 0 {
		return ""
	}
	return p.words[0]
}

func (p *parser) next() string {
	word := p.peek()
	if word == "" {
		p.missing("an argument")
		return ""
	}
	p.words = p.words[1:]
	return word
}

// accept skips word if it is next.
func (p *parser) accept(word string) bool {
	if p.peek() != word {
		return false
	}
	p.words = p.words[1:]
	return true
}

// oneOf parses one of names and returns its index.
func (p *parser) oneOf(names ...string) int {
	word := p.next()
	i := slices.Index(names, word)
	if i < 0 {
		p.fail("%q is not one of %s", word, strings.Join(names, ", "))
	}
	return max(i, 0)
}

// span is an interval, written as A..B, or A if both ends are the same.
type span struct{ min, max int64 }

// limitsOf parses the tag range of a number.
func limitsOf(tag string) span {
	if tag == "" {
		return span{0, 1 << 20}
	}
	least, most, _ := strings.Cut(tag, "..")
	a, err := strconv.ParseInt(least, 10, 64)
	b, err2 := strconv.ParseInt(most, 10, 64)
	if err != nil || err2 != nil {
		panic("invalid range " + tag)
	}
	return span{a, b}
}

func (p *parser) number(limits string) int64 { return p.numberIn(p.next(), limitsOf(limits)) }

func (p *parser) numberIn(word string, limits span) int64 {
	n, err := strconv.ParseInt(word, 10, 64)
	if err != nil || n < limits.min || n > limits.max {
		p.fail("%q is not a number from %d to %d", word, limits.min, limits.max)
		return limits.min
	}
	return n
}

func (p *parser) span(limits string) span {
	least, most, two := strings.Cut(p.next(), "..")
	s := limitsOf(limits)
	s.min = p.numberIn(least, s)
	if !two {
		return span{s.min, s.min}
	}
	return span{s.min, p.numberIn(most, s)}
}

func (p *parser) duration(limits string) time.Duration {
	word := p.next()
	d, err := time.ParseDuration(word)
	least, most := time.Duration(0), time.Duration(math.MaxInt64)
	if limits != "" {
		a, b, _ := strings.Cut(limits, "..")
		least, _ = time.ParseDuration(a)
		most, _ = time.ParseDuration(b)
	}
	switch {
	case err != nil || d < 0:
		p.fail("%q is not a duration such as 1.5s, 20ms or 100us", word)
	case d < least || d > most:
		p.fail("%v is not a duration from %v to %v", d, least, most)
	}
	return d
}

func (p *parser) percent() float64 {
	word := p.next()
	number, ok := strings.CutSuffix(word, "%")
	f, err := strconv.ParseFloat(number, 64)
	if !ok || err != nil || !(f >= 0 && f <= 100) {
		p.fail("%q is not a percentage from 0%% to 100%%", word)
	}
	return f
}

// ids parses one or more processors, or all.
func (p *parser) ids() (ids []wire.ProcessorID) {
	if p.accept("all") {
		return p.script.Processors
	}
	for startsWithDigit(p.peek()) {
		ids = append(ids, p.id())
	}
	if len(ids) == 0 {
		p.missing("a processor")
	}
	return ids
}

func (p *parser) id() wire.ProcessorID {
	id := wire.ProcessorID(p.number("1..16777215"))
	if !slices.Contains(p.script.Processors, id) {
		p.fail("the script has no processor %d", id)
	}
	return id
}

func startsWithDigit(s string) bool { return s != "" && s[0] >= '0' && s[0] <= '9' }

// within parses the words of a text such as 1,2,3 with a separate parser.
func (p *parser) within(words []string, parse func(*parser)) {
	inner := &parser{words: words, script: p.script}
	if parse(inner); len(inner.words) > 0 {
		inner.fail("unexpected %q", strings.Join(inner.words, " "))
	}
	if inner.err != nil {
		p.fail("%w", inner.err)
	}
}

// paths are directions between two processors, written as 1>2, or as 1-2 for
// both.
type paths [][2]wire.ProcessorID

func (l *paths) parse(p *parser) {
	for startsWithDigit(p.peek()) && strings.ContainsAny(p.peek(), ">-") {
		word := p.next()
		i := strings.IndexAny(word, ">-")
		p.within([]string{word[:i], word[i+1:]}, func(p *parser) {
			a, b := p.id(), p.id()
			*l = append(*l, [2]wire.ProcessorID{a, b})
			if word[i] == '-' {
				*l = append(*l, [2]wire.ProcessorID{b, a})
			}
		})
	}
	if len(*l) == 0 {
		p.missing("a path such as 1>2 or 1-2")
	}
}
