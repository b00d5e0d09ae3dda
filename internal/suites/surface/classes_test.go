package surface

import (
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strings"
)

// The public packages, as docs/compatibility.md divides them.
var (
	wholePackages   = strings.Fields("evs evs/admin evs/engine evs/evstest evs/replica evs/replica/client sock")
	partialPackages = strings.Fields("batch bench fuzz order perf wire wire/layout")
	publicPackages  = slices.Concat(wholePackages, partialPackages)
)

// A class says who needs a name. The package comment explains each.
type class string

const (
	shown  class = "shown"
	needed class = "needed"
	shared class = "shared"
	local  class = "local"
)

// A name is an exported constant, variable, function, type, method or field.
type name struct {
	dir     string
	object  types.Object
	owner   *name // the type of a method or field
	members []*name
	tag     string // the struct tag, if the name is a field

	isShown, isNeeded, isShared bool
	isMentioned                 bool // whether a page has the bare word, which shows a member only if its type is promised
}

// String returns the directory of the package and the name: "wire Header.Kind".
func (n *name) String() string { return n.dir + " " + n.inPackage() }

func (n *name) inPackage() string {
	if n.owner != nil {
		return n.owner.object.Name() + "." + n.object.Name()
	}
	return n.object.Name()
}

func (n *name) isPromised() bool { return n.isShown || n.isNeeded }

func (n *name) class() class {
	switch {
	case n.isShown:
		return shown
	case n.isNeeded:
		return needed
	case n.isShared:
		return shared
	}
	return local
}

// A surface is the names of some source.
type surface struct {
	*source
	names      []*name
	declaredAt map[token.Pos]*name
}

func classify(s *source) []*name {
	f := &surface{source: s, declaredAt: map[token.Pos]*name{}}
	for _, dir := range publicPackages {
		if p := s.packages[dir]; p != nil {
			for _, word := range p.Scope().Names() {
				f.addWithMembers(dir, p.Scope().Lookup(word))
			}
		}
	}
	f.noteUses()
	f.noteInterfaces()
	for _, page := range s.pages {
		if !notForUsers.MatchString(page) {
			f.notePage(page)
		}
	}
	for f.noteNeeds() {
	}
	return f.names
}

func (f *surface) addWithMembers(dir string, o types.Object) {
	owner := &name{dir: dir, object: o}
	f.add(owner)
	named, isNamed := o.Type().(*types.Named)
	if _, isType := o.(*types.TypeName); !isType || !isNamed || !o.Exported() {
		return
	}
	for m := range named.Methods() {
		f.add(&name{dir: dir, owner: owner, object: m})
	}
	switch u := named.Underlying().(type) {
	case *types.Interface:
		for m := range u.ExplicitMethods() {
			f.add(&name{dir: dir, owner: owner, object: m})
		}
	case *types.Struct:
		for i := range u.NumFields() {
			f.add(&name{dir: dir, owner: owner, object: u.Field(i), tag: u.Tag(i)})
		}
	}
}

func (f *surface) add(n *name) {
	if !n.object.Exported() || f.declaredAt[n.object.Pos()] != nil {
		return
	}
	n.isShown = slices.Contains(wholePackages, n.dir)
	n.isNeeded = n.owner == nil && isError(n.object.Type())
	f.names = append(f.names, n)
	f.declaredAt[n.object.Pos()] = n
	if n.owner != nil {
		n.owner.members = append(n.owner.members, n)
	}
}

func isError(t types.Type) bool {
	errorType := types.Universe.Lookup("error").Type().Underlying().(*types.Interface)
	return types.Implements(t, errorType) || types.Implements(types.NewPointer(t), errorType)
}

func (f *surface) noteUses() {
	for use, declaration := range f.uses {
		if n := f.declaredAt[declaration]; n != nil {
			file := f.fset.File(use).Name()
			n.isShown = n.isShown || isExample(file)
			n.isShared = n.isShared || path.Dir(file) != n.dir
		}
	}
}

// noteInterfaces takes a call through an interface for a use by the package that declares the interface.
func (f *surface) noteInterfaces() {
	for _, n := range f.names {
		for _, i := range f.interfaces {
			if n.members == nil || !types.Implements(types.NewPointer(n.object.Type()), i) {
				continue
			}
			for m := range i.Methods() {
				for _, member := range n.members {
					isCalled := member.object.Name() == m.Name()
					member.isShared = member.isShared || isCalled && f.dirOf(m.Pkg()) != n.dir
				}
			}
		}
	}
}

var (
	// notForUsers matches the pages that tell the history, or map the code for maintainers.
	notForUsers = regexp.MustCompile(`^(CHANGELOG|CONTRIBUTING|internal/|docs/(architecture|testing|decisions/))`)

	codeSpan = regexp.MustCompile("(?s)```.*?```|`[^`\n]+`")
	dotted   = regexp.MustCompile(`\w+(\.\w+)*`)
	compound = regexp.MustCompile(`[a-z]\.?[A-Z]`)
)

// notePage searches the code spans of a page. A name of one word counts only on a page about its package.
func (f *surface) notePage(page string) {
	code := strings.Join(codeSpan.FindAllString(f.read(page), -1), " ")
	words := map[string]bool{} // single words, and pairs with a dot between them
	for _, chain := range dotted.FindAllString(code, -1) {
		parts := strings.Split(chain, ".")
		for i, part := range parts {
			words[part] = true
			if i > 0 {
				words[parts[i-1]+"."+part] = true
			}
		}
	}
	isAbout := map[string]bool{}
	for _, dir := range partialPackages {
		mention := regexp.MustCompile(`\b` + path.Base(dir) + `\.[A-Z]|go doc .*/` + dir + `\b`)
		isAbout[dir] = mention.MatchString(code) || strings.HasPrefix(page, dir+"/")
	}
	for _, n := range f.names {
		has := func(word string) bool { return words[word] && (isAbout[n.dir] || compound.MatchString(word)) }
		n.isShown = n.isShown || has(n.inPackage())
		n.isMentioned = n.isMentioned || n.owner != nil && has(n.object.Name())
	}
}

var (
	// counters matches the structs whose fields package perf reads by reflection.
	counters = regexp.MustCompile(`(Stats|Counters)$`)
	// standardMethod matches the methods that interfaces of the standard library and of package pflag call.
	standardMethod = regexp.MustCompile(`^(String|Error|Unwrap|Is|(Un)?[mM]arshal(Text|JSON|Binary)|Read|Write|Close|Set|Type)$`)
)

// noteNeeds adds what the promised names need, and reports whether that has promised further names.
func (f *surface) noteNeeds() (more bool) {
	need := func(n *name) {
		if n != nil && !n.isPromised() {
			n.isNeeded = true
			more = true
		}
	}
	for _, n := range f.names {
		if f.isConstantOfPromisedType(n) {
			need(n)
		}
		if n.isMentioned && n.owner.isPromised() {
			need(n)
			n.isShown = true
		}
		if !n.isPromised() {
			continue
		}
		need(n.owner)
		t := n.object.Type()
		if named, ok := t.(*types.Named); ok && named.Obj() == n.object {
			t = t.Underlying()
		}
		eachNamed(t, func(o *types.TypeName) { need(f.declaredAt[o.Pos()]) })
		for _, m := range n.members {
			_, isField := m.object.(*types.Var)
			isPrinted := isField && (strings.Contains(m.tag, "json:") || counters.MatchString(n.object.Name()))
			if isPrinted || types.IsInterface(t) || !isField && standardMethod.MatchString(m.object.Name()) {
				need(m)
			}
		}
	}
	return more
}

func (f *surface) isConstantOfPromisedType(n *name) bool {
	_, isConstant := n.object.(*types.Const)
	named, isNamed := n.object.Type().(*types.Named)
	if !isConstant || !isNamed {
		return false
	}
	t := f.declaredAt[named.Obj().Pos()]
	return t != nil && t.isPromised()
}

// eachNamed calls f for the named types from which t is made. It does not look into structs and interfaces.
func eachNamed(t types.Type, f func(*types.TypeName)) {
	switch t := t.(type) {
	case *types.Alias:
		f(t.Obj())
		eachNamed(t.Rhs(), f)
	case *types.Named:
		f(t.Obj())
		for argument := range t.TypeArgs().Types() {
			eachNamed(argument, f)
		}
	case *types.Map:
		eachNamed(t.Key(), f)
		eachNamed(t.Elem(), f)
	case interface{ Elem() types.Type }:
		eachNamed(t.Elem(), f)
	case *types.Signature:
		for v := range t.Params().Variables() {
			eachNamed(v.Type(), f)
		}
		for v := range t.Results().Variables() {
			eachNamed(v.Type(), f)
		}
	}
}
