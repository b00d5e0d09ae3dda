package fuzzer

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"stampede/internal/text/table"
)

// decoders says which functions decode input: for each package, a pattern for what functionName returns.
var decoders = map[string]string{
	"wire": `^(Validator|bodies|bodyReader|frameCheck|FrameReader|Decoder)\.|(?i:parse|decode)|` +
		`^(Read(Header|Sealed)|CheckBatch|Header.checkFrames|Frame.Last|IsSummaries|SplitInline|` +
		`allZero|ascendingShares|keysFit|validRun|zstdContentSize)$`,
	"internal/ipc":                 `(?i:parse)|^(Split|NextBody|groupsIn|readLength)$`,
	"internal/replication/port":    `^(Frame\.|Reader.Next|parse)`,
	"internal/replication/journal": `^(decoder\.|readHeader|readPreamble)`,
}

// handlers are the packages that act on valid datagrams. The targets of package fuzz run them.
var handlers = []string{
	"batch", "order", "internal/protocol/core", "internal/protocol/flow", "internal/protocol/links", "internal/protocol/member",
	"internal/protocol/seal",
}

const canInstrument = runtime.GOARCH == "amd64" || runtime.GOARCH == "arm64"

// instrument builds the tests of a target's package for fuzzing, and reports whether they write a coverage profile.
func (f *fuzzer) instrument(ctx context.Context, t *Target) (profile bool, err error) {
	if decodersOf(t.pkg) != nil {
		return true, f.build(ctx, t, "-fuzz=.", "-cover")
	}
	_, err = os.Stat(filepath.Join(t.dir, "../internal/protocol")) // other modules may have a package fuzz, too
	if !t.inPackageFuzz() || err != nil || !canInstrument {
		return false, f.build(ctx, t, "-fuzz=.")
	}
	unguided := f.buildGuided(ctx, t, engineCounters)
	if unguided == nil {
		return true, nil
	}
	if err := f.build(ctx, t, "-fuzz=.", coverHandlers(t)); err != nil {
		return false, err
	}
	fmt.Fprintf(f.out, "Using the slower instrumentation of go test -fuzz: %v.\n", unguided)
	return true, nil
}

// coverHandlers returns the build flag with which a target of package fuzz counts the blocks of wire and of the handlers.
func coverHandlers(t *Target) string {
	module := path.Dir(t.pkg)
	flag := "-coverpkg=" + module + "/wire"
	for _, dir := range handlers {
		flag += "," + module + "/" + dir
	}
	return flag
}

// decodersOf returns the pattern for the package with this import path, or nil.
func decodersOf(pkg string) *regexp.Regexp {
	for dir, pattern := range decoders {
		if strings.HasSuffix(pkg, "/"+dir) {
			return regexp.MustCompile(pattern)
		}
	}
	return nil
}

// functionName returns "Function" or "Type.Method".
func functionName(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return f.Name.Name
	}
	receiver := f.Recv.List[0].Type
	if pointer, ok := receiver.(*ast.StarExpr); ok {
		receiver = pointer.X
	}
	return fmt.Sprint(receiver, ".", f.Name)
}

// coverage says how much of the decoders and handlers a run has reached, by import path.
type coverage map[string]packageCoverage

type packageCoverage struct {
	statements, reached int
	missed              []string // file and line of each block that no input has reached
}

// add reads and removes the coverage profile of a target, if there is one. It includes the package's earlier targets.
func (c coverage) add(t *Target, profile string) error {
	text, err := os.ReadFile(profile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	latest := coverage{}
	counted := map[string]func(line int) bool{} // the result of countedLines for each file
	for block := range strings.Lines(string(text)) {
		file, numbers, _ := strings.Cut(block, ":")
		var line, statements, count int
		if _, err := fmt.Sscanf(numbers, "%d.%s %d %d", &line, new(string), &statements, &count); err != nil {
			continue // the first line names the mode
		}
		if counted[file] == nil {
			if counted[file], err = countedLines(t, file); err != nil {
				return err
			}
		}
		if !counted[file](line) {
			continue
		}
		p := latest[path.Dir(file)]
		p.statements += statements
		if count > 0 {
			p.reached += statements
		} else {
			p.missed = append(p.missed, fmt.Sprint(path.Base(file), ":", line))
		}
		latest[path.Dir(file)] = p
	}
	maps.Copy(c, latest)
	return os.Remove(profile)
}

// countedLines says which lines of a file in a target's profile count: those of decoders, and all of a handler.
func countedLines(t *Target, file string) (func(line int) bool, error) {
	isDecoder := decodersOf(path.Dir(file))
	if isDecoder == nil {
		return func(int) bool { return true }, nil
	}
	if path.Dir(file) != t.pkg { // decoders are reported for their own targets
		return func(int) bool { return false }, nil
	}
	positions := token.NewFileSet()
	source, err := parser.ParseFile(positions, filepath.Join(t.dir, path.Base(file)), nil, 0)
	return func(line int) bool {
		return slices.ContainsFunc(source.Decls, func(d ast.Decl) bool {
			f, ok := d.(*ast.FuncDecl)
			return ok && positions.Position(f.Pos()).Line <= line && line <= positions.Position(f.End()).Line &&
				isDecoder.MatchString(functionName(f))
		})
	}, err
}

func (c coverage) print(w io.Writer) {
	widths := table.Widths{-40, 10, 8}
	if len(c) > 0 {
		fmt.Fprint(w, "\n", widths.Line("decoders and handlers", "statements", "reached"))
	}
	for _, pkg := range slices.Sorted(maps.Keys(c)) {
		p := c[pkg]
		fmt.Fprint(w, widths.Line(pkg, p.statements, fmt.Sprint(100*p.reached/max(p.statements, 1), " %")))
		if n := len(p.missed); n > 8 {
			p.missed = append(p.missed[:8], fmt.Sprint("and ", n-8, " more"))
		}
		if p.missed != nil {
			fmt.Fprintln(w, "  not reached:", strings.Join(p.missed, ", "))
		}
	}
}
