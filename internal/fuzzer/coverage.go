package fuzzer

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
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

// coverage says how much of the decoders in each package a run has reached.
type coverage []packageCoverage

type packageCoverage struct {
	pkg                 string
	statements, reached int
	missed              []string // file and line of each block that no input has reached
}

// add reads and removes the coverage profile of a target, if there is one. It includes the package's earlier targets.
func (c *coverage) add(t *Target, profile string) error {
	text, err := os.ReadFile(profile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	p, isDecoder := packageCoverage{pkg: t.pkg}, decodersOf(t.pkg)
	positions, files := token.NewFileSet(), map[string]*ast.File{}
	for block := range strings.Lines(string(text)) {
		name, numbers, _ := strings.Cut(path.Base(block), ":")
		var line, statements, count int
		if _, err := fmt.Sscanf(numbers, "%d.%s %d %d", &line, new(string), &statements, &count); err != nil {
			continue // the first line names the mode
		}
		if files[name] == nil {
			if files[name], err = parser.ParseFile(positions, filepath.Join(t.dir, name), nil, 0); err != nil {
				return err
			}
		}
		for _, d := range files[name].Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || line < positions.Position(f.Pos()).Line || line > positions.Position(f.End()).Line ||
				!isDecoder.MatchString(functionName(f)) {
				continue
			}
			if p.statements += statements; count > 0 {
				p.reached += statements
			} else {
				p.missed = append(p.missed, fmt.Sprint(name, ":", line))
			}
		}
	}
	*c = append(slices.DeleteFunc(*c, func(old packageCoverage) bool { return old.pkg == t.pkg }), p)
	return os.Remove(profile)
}

func (c *coverage) print(w io.Writer) {
	widths := table.Widths{-40, 10, 8}
	for i, p := range *c {
		if i == 0 {
			fmt.Fprint(w, "\n", widths.Line("decoders", "statements", "reached"))
		}
		fmt.Fprint(w, widths.Line(p.pkg, p.statements, fmt.Sprint(100*p.reached/max(p.statements, 1), " %")))
		if n := len(p.missed); n > 8 {
			p.missed = append(p.missed[:8], fmt.Sprint("and ", n-8, " more"))
		}
		if p.missed != nil {
			fmt.Fprintln(w, "  not reached:", strings.Join(p.missed, ", "))
		}
	}
}
