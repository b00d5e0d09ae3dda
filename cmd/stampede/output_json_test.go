package main

import (
	"encoding"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/internal/daemon"
	"stampede/internal/daemon/conf"
	"stampede/internal/daemon/console"
	"stampede/internal/diagnose/doctor"
	"stampede/internal/testkit/doctest"
	"stampede/internal/testkit/testenv"
)

// jsonObject is a type that has a section in docs/cli.md.
type jsonObject struct {
	title string
	value any
}

// jsonObjects has what the verbs print, and then the objects inside that.
var jsonObjects = []jsonObject{
	{"`status`", daemon.Status{}},
	{"`members`", console.Members{}},
	{"`links`", console.Links{}},
	{"`groups`", joinedGroups{}},
	{"`clients`", connectedClients{}},
	{"`stats`", namedCounters{}},
	{"`top`", console.Frame{}},
	{"`ping`", measuredTrips{}},
	{"`recv`, `monitor`, `chat`", console.Record{}},
	{"`send`", sentMessages{}},
	{"`reload`", reloadedSettings{}},
	{"`log-level`", presentLevel{}},
	{"`disconnect`", disconnectedClient{}},
	{"`leave`", endedDaemon{}},
	{"`keys list`", daemon.Keys{}},
	{"`keys add`", daemon.AddedKeys{}},
	{"`keys use`, `keys drop`", daemon.ChangedKey{}},
	{"`replica status`", serviceNames{}},
	{"`replica status NAME`", serviceStatus{}},
	{"`replica status DIRECTORY`", directoryStatus{}},
	{"`replica voters`", changedVoters{}},
	{"`replica stop`", stoppedService{}},
	{"`replica log`", loggedCommand{}},
	{"`config show`", shownSettings{}},
	{"`config check`", checkedSettings{}},
	{"`check`", checked{}},

	{"Processor", evs.Member{}},
	{"Configuration", daemon.Configuration{}},
	{"Member", console.Member{}},
	{"Other processor", evs.OtherProcessor{}},
	{"Link", evs.LinkState{}},
	{"Link member", evs.LinkMember{}},
	{"Slow reader", evs.SlowReader{}},
	{"Member link", console.MemberLink{}},
	{"Network", daemon.Network{}},
	{"Group", daemon.Joined{}},
	{"Program", daemon.Program{}},
	{"Client", daemon.Client{}},
	{"Client rates", console.ClientRates{}},
	{"Latency", console.Latencies{}},
	{"Drop", console.Drop{}},
	{"Trips", console.TripSummary{}},
	{"Member keys", evs.MemberKeys{}},
	{"Replica", replica.Status{}},
	{"Other replica", replica.Other{}},
	{"Other history", replica.OtherHistory{}},
	{"Setting", conf.Value{}},
	{"Finding", doctor.Finding{}},
}

// docs/cli.md lists the fields of each JSON object, with their comments. For the types of package replica it refers to
// go doc instead, because whoever runs a replica has built it from Go source.
func TestJSONInTheManual(t *testing.T) {
	var tables strings.Builder
	describedIn := map[string]reflect.Type{} // the first object that has a row
	for _, o := range jsonObjects {
		fmt.Fprintf(&tables, "\n### %s\n", o.title)
		var plain []string                // fields whose name says enough
		repeated := map[string][]string{} // fields that an earlier section describes, by the link to that section
		rows := ""
		typ := reflect.TypeOf(o.value)
		if typ.PkgPath() == reflect.TypeFor[replica.Status]().PkgPath() {
			fmt.Fprintf(&tables, "\n`go doc ./evs/replica %s` has the fields.\n", typ.Name())
			continue
		}
		fields := jsonFields(t, typ)
		for _, f := range fields {
			kind := jsonType(t, f.Type)
			if f.optional {
				kind += ", optional"
			}
			name := fmt.Sprintf("`%s` (%s)", f.name, kind)
			row := fmt.Sprintf("- %s: %s\n", name, f.meaning(fields))
			switch first := describedIn[row]; {
			case f.comment == "":
				plain = append(plain, name)
			case first != nil:
				link := jsonType(t, first)
				repeated[link] = append(repeated[link], name)
			default:
				rows += row
				if !strings.HasPrefix(o.title, "`") { // the titles of verbs are no unique anchors
					describedIn[row] = typ
				}
			}
		}
		for _, link := range slices.Sorted(maps.Keys(repeated)) {
			rows += fmt.Sprintf("- %s: as in %s\n", strings.Join(repeated[link], ", "), link)
		}
		if len(plain) > 0 {
			rows = "- " + strings.Join(plain, ", ") + "\n" + rows
		}

		tables.WriteString("\n" + rows)
	}
	const command = "go test ./cmd/stampede -run TestJSONInTheManual -update"
	doctest.Generated(t, "../../docs/cli.md", command, tables.String()+"\n", *update)
}

type jsonField struct {
	reflect.StructField
	name, comment string
	optional      bool
}

// jsonFields returns the fields of a struct that encoding/json writes.
func jsonFields(t *testing.T, s reflect.Type) (fields []jsonField) {
	comments := fieldComments(t, s)
	for f := range s.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && f.Type.Kind() == reflect.Pointer:
			for _, inner := range jsonFields(t, f.Type.Elem()) {
				inner.optional = true
				fields = append(fields, inner)
			}
		case f.Anonymous:
			fields = append(fields, jsonFields(t, f.Type)...)
		case f.IsExported() && name == "":
			t.Errorf("%v.%s has no name for JSON", s, f.Name)
		case f.IsExported() && name != "-":
			fields = append(fields, jsonField{f, name, comments[f.Name], strings.Contains(options, "omit")})
		}
	}
	return fields
}

// fieldComments reads the comments of a struct's fields from its source.
func fieldComments(t *testing.T, s reflect.Type) map[string]string {
	module, _ := strings.CutSuffix(reflect.TypeFor[evs.Member]().PkgPath(), "evs")
	dir := "."
	if path, ok := strings.CutPrefix(s.PkgPath(), module); ok {
		dir = "../../" + path
	}
	paths, err := filepath.Glob(dir + "/*.go")
	testenv.Must(t, err)
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments|parser.SkipObjectResolution)
		testenv.Must(t, err)
		for n := range ast.Preorder(file) {
			if spec, ok := n.(*ast.TypeSpec); ok && spec.Name.Name == s.Name() {
				comments := map[string]string{}
				for _, f := range spec.Type.(*ast.StructType).Fields.List {
					for _, name := range f.Names {
						comments[name.Name] = strings.Join(strings.Fields(f.Doc.Text()+f.Comment.Text()), " ")
					}
				}
				return comments
			}
		}
	}
	t.Fatalf("%s has no type %s", dir, s.Name())
	return nil
}

var (
	quotedWord = regexp.MustCompile(`"([\w ]+)"`)
	goName     = regexp.MustCompile(`(\w+\.)?\b[A-Z]\w*[a-z]\b`)
)

// meaning returns the comment of f, in which the fields of its object have their JSON names. It does not repeat the
// name of f.
func (f jsonField) meaning(all []jsonField) string {
	comment := regexp.MustCompile(`^`+f.Name+` (is |are )?`).ReplaceAllString(f.comment, "")
	return goName.ReplaceAllStringFunc(quotedWord.ReplaceAllString(comment, "`$1`"), func(word string) string {
		if i := slices.IndexFunc(all, func(o jsonField) bool { return o.Name == word }); i >= 0 {
			return "`" + all[i].name + "`"
		}
		return word
	})
}

// jsonType says what a value of type v is in JSON. An object is a link to its section.
func jsonType(t *testing.T, v reflect.Type) string {
	switch {
	case v == reflect.TypeFor[time.Time]():
		return "time"
	case v.Implements(reflect.TypeFor[encoding.TextMarshaler]()), v.Kind() == reflect.String:
		return "string"
	}
	switch v.Kind() {
	case reflect.Bool:
		return "boolean"
	case reflect.Interface:
		return "any"
	case reflect.Pointer:
		if v.Elem().Kind() == reflect.Struct {
			return "object" // the result of a test, which has a format of its own
		}
		return jsonType(t, v.Elem())
	case reflect.Slice:
		return "list of " + jsonType(t, v.Elem())
	case reflect.Map:
		return jsonType(t, v.Elem()) + " by name"
	case reflect.Struct:
		i := slices.IndexFunc(jsonObjects, func(o jsonObject) bool { return reflect.TypeOf(o.value) == v })
		if i < 0 {
			t.Fatalf("add %v to jsonObjects", v)
		}
		title := strings.ToLower(strings.Trim(jsonObjects[i].title, "`"))
		return fmt.Sprintf("[%s](#%s)", title, strings.ReplaceAll(title, " ", "-"))
	}
	return "number"
}
