package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"stampede/internal/files/input"
	"stampede/internal/text/printable"
)

// This file finds the environment that systemd gives to the daemon, so that the verbs that check
// settings see the same ones.

const (
	unitName = "stampede.service"
	// environmentFile is the EnvironmentFile of examples/systemd/stampede.service.
	environmentFile         = "/etc/default/stampede"
	maxEnvironmentFileBytes = 1 << 20
)

// unitHelp is part of the help of these verbs.
const unitHelp = `

Unless another file is named, the settings include the variables of
` + unitName + `, such as those in ` + environmentFile + `.`

// unitVariable is an environment variable of the unit.
type unitVariable struct {
	name, value string
	source      string // path of the file, or name of the systemd unit, that defines the environment variable
}

// serviceVariables returns the variables of this host's unit.
var serviceVariables = sync.OnceValue(func() []unitVariable {
	variables, problems := readUnitVariables(unitProperties())
	for _, err := range problems {
		fmt.Fprintf(printable.Stderr, "warning: the settings of %s may differ: %v\n", unitName, err)
	}
	return variables
})

// unitProperties returns the unit's Environment and EnvironmentFiles in the format of systemctl show.
// If systemd does not run or does not know the unit, they are those of the unit that packages install.
func unitProperties() string {
	if _, err := os.Stat("/run/systemd/system"); err == nil {
		ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
		defer cancel()
		out, err := exec.CommandContext(ctx, "systemctl", "show", "--property=LoadState,Environment,EnvironmentFiles", unitName).Output()
		if err == nil && strings.Contains(string(out), "LoadState=loaded") {
			return string(out)
		}
	}
	return "EnvironmentFiles=" + environmentFile
}

// readUnitVariables returns the variables that a unit with these properties has, sorted by name, and
// an error for each file that cannot be read. As in systemd.exec(5), files override Environment.
func readUnitVariables(properties string) (variables []unitVariable, problems []error) {
	byName := map[string]unitVariable{}
	var files []string
	for line := range strings.SplitSeq(properties, "\n") {
		switch property, text, _ := strings.Cut(line, "="); property {
		case "Environment":
			for _, word := range shellWord.FindAllString(text, -1) {
				name, value, _ := strings.Cut(unquote(word), "=")
				byName[name] = unitVariable{name, value, unitName}
			}
		case "EnvironmentFiles":
			pattern, _, _ := strings.Cut(text, " (ignore_errors=")
			matches, _ := filepath.Glob(pattern) // a malformed pattern matches nothing
			files = append(files, matches...)
		}
	}
	for _, path := range files {
		text, err := input.File(context.Background(), path, "file of variables", maxEnvironmentFileBytes)
		if err != nil {
			problems = append(problems, err)
		}
		for name, value := range parseEnvironmentFile(string(text)) {
			byName[name] = unitVariable{name, value, path}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		variables = append(variables, byName[name])
	}
	return variables, problems
}

const quotedPattern = `'[^']*'?|"(?:[^"\\]|\\.)*"?`

var (
	quoted    = regexp.MustCompile(`(?s)` + quotedPattern)
	shellWord = regexp.MustCompile(quotedPattern + `|\S+`)
	// A value consists of quoted parts and an unquoted rest. Both may continue on the next line.
	assignment = regexp.MustCompile(`(?ms)^[ \t]*(\w+)[ \t]*=((?:[ \t]*(?:` + quotedPattern + `))*)[ \t]*((?:[^\\\r\n]|\\.)*)`)

	unquotedEscape = regexp.MustCompile(`\\(?:\n|(.))`)
	quotedEscapes  = strings.NewReplacer("\\\n", "", `\"`, `"`, `\\`, `\`, `\$`, `$`, "\\`", "`")
)

// parseEnvironmentFile returns the variables in the text of an EnvironmentFile. Like systemd, it
// ignores lines that are not assignments, including those that begin with export.
func parseEnvironmentFile(text string) map[string]string {
	variables := map[string]string{}
	for _, m := range assignment.FindAllStringSubmatch(text, -1) {
		var value strings.Builder
		for _, part := range quoted.FindAllString(m[2], -1) {
			value.WriteString(unquote(part))
		}
		value.WriteString(unquotedEscape.ReplaceAllString(strings.TrimRight(m[3], " \t"), "$1"))
		variables[m[1]] = value.String()
	}
	return variables
}

// unquote removes the quotes around a word, if it has any.
func unquote(word string) string {
	if inner, ok := strings.CutPrefix(word, "'"); ok {
		return strings.TrimSuffix(inner, "'")
	}
	if inner, ok := strings.CutPrefix(word, `"`); ok {
		return quotedEscapes.Replace(strings.TrimSuffix(inner, `"`))
	}
	return word
}
