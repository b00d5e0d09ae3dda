package main

import (
	"bytes"
	"fmt"
	"slices"
)

// maxPattern limits a pattern from its first * or [ on, in bytes. The time for each key grows with that part, and all
// clients wait meanwhile.
const maxPattern = 256

// screen returns the error for a known command that must not reach the store, or "". The store cannot refuse these
// commands itself, because its rules never change within a version.
func screen(args [][]byte) (problem string) {
	switch name(args) {
	case "set":
		if hasEmptyOption(args[3:], setOptions) {
			return errSyntax
		}
	case "expire", "pexpire", "expireat", "pexpireat":
		if hasEmptyOption(args[3:], expireOptions) {
			return "ERR Unsupported option "
		}
	case "scan":
		if hasEmptyOption(args[2:], scanOptions) {
			return errSyntax
		}
		o, _ := options(args[2:], scanOptions...)
		return patternProblem(o["match"])
	case "keys":
		return patternProblem(args[1])
	}
	return ""
}

// hasEmptyOption reports whether the first wrong option is the empty word. The store would take that for no options at all.
func hasEmptyOption(args [][]byte, allowed []string) bool {
	if !slices.ContainsFunc(args, func(word []byte) bool { return len(word) == 0 }) {
		return false // This spares most commands the allocations of options.
	}
	found, bad := options(args, allowed...)
	return found == nil && bad == ""
}

func patternProblem(pattern []byte) string {
	if i := bytes.IndexAny(pattern, "*["); i >= 0 && len(pattern)-i > maxPattern {
		return fmt.Sprintf("ERR the pattern has over %d bytes from its first * or [ on, so matching could take too long", maxPattern)
	}
	return ""
}
