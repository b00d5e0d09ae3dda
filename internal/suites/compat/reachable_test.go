package compat

import (
	"go/token"
	"go/types"
	"maps"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// members describes the types of internal packages that exported names lead to. A program cannot name
// such a type, but it can use its fields and methods, and apidiff does not compare them. There is an
// entry for each field and method with its type, and one for each type that is comparable.
type members struct {
	entries map[string]bool
	visited map[types.Type]bool
}

// reachableMembers returns the entries of members for a module.
func reachableMembers(api *apidiff.Module) map[string]bool {
	m := members{map[string]bool{}, map[types.Type]bool{}}
	for _, p := range api.Packages {
		for _, name := range p.Scope().Names() {
			if token.IsExported(name) {
				m.visit(p.Scope().Lookup(name).Type(), "")
			}
		}
	}
	return m.entries
}

func isInternal(path string) bool { return strings.Contains(path, "/internal/") }

// describe returns a type without the folders of packages and the names of parameters, which may change.
func describe(t types.Type) string {
	f, ok := t.(*types.Signature)
	if !ok {
		return types.TypeString(t, (*types.Package).Name)
	}
	var lists [2][]string
	for i, tuple := range []*types.Tuple{f.Params(), f.Results()} {
		for v := range tuple.Variables() {
			lists[i] = append(lists[i], describe(v.Type()))
		}
	}
	if f.Variadic() {
		lists[0] = append(lists[0], "...")
	}
	return "func(" + strings.Join(lists[0], ", ") + ") (" + strings.Join(lists[1], ", ") + ")"
}

// visit adds what can be reached through t. owner is the internal type that t is the definition of, or "".
func (m members) visit(t types.Type, owner string) {
	add := func(o types.Object) {
		if o.Exported() && owner != "" {
			m.entries[owner+"."+o.Name()+" "+describe(o.Type())] = true
		}
		if v, ok := o.(*types.Var); o.Exported() || ok && v.Embedded() {
			m.visit(o.Type(), "")
		}
	}
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		p := t.Obj().Pkg()
		if p == nil || !strings.HasPrefix(p.Path(), "stampede/") || m.visited[t] {
			return
		}
		if p.Name() == "friend" { // it gives programs nothing, so the type that it holds may change
			return
		}
		if m.visited[t] = true; isInternal(p.Path()) {
			owner = describe(t)
			if types.Comparable(t) {
				m.entries[owner+" is comparable"] = true
			}
		}
		for method := range t.Methods() {
			add(method)
		}
		m.visit(t.Underlying(), owner)
	case *types.Struct:
		for field := range t.Fields() {
			add(field)
		}
	case *types.Interface:
		for method := range t.Methods() {
			add(method)
		}
	case *types.Signature:
		for _, v := range slices.AppendSeq(slices.Collect(t.Params().Variables()), t.Results().Variables()) {
			m.visit(v.Type(), "")
		}
	case interface{ Elem() types.Type }:
		if table, ok := t.(*types.Map); ok {
			m.visit(table.Key(), "")
		}
		m.visit(t.Elem(), "")
	}
}

// lostMembers returns a line for each released entry that is missing now.
func lostMembers(released, now map[string]bool) (lines []string) {
	for _, entry := range slices.Sorted(maps.Keys(released)) {
		if !now[entry] {
			lines = append(lines, "- no longer true: "+entry+"\n")
		}
	}
	return lines
}
