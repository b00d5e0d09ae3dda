package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tidwall/redcon"
)

func elements(reply string) (all []string) {
	_, r := redcon.ReadNextRESP([]byte(reply))
	r.ForEach(func(e redcon.RESP) bool {
		all = append(all, string(e.Raw))
		return true
	})
	return all
}

func TestCommandsAreDescribedAsByRedis(t *testing.T) {
	theirs := dialRedis(t)
	_, address := open(t, 1)
	ours := dial(t, address)
	lines := []string{
		"COMMAND GETKEYS", "COMMAND GETKEYS GET", "COMMAND GETKEYS foo a", "COMMAND GETKEYS GET a b", "COMMAND GETKEYS MSET a b c",
		"COMMAND GETKEYSANDFLAGS SET a b GET", "COMMAND COUNT x", "COMMAND INFO foo", "COMMAND DOCS foo", "COMMAND foo", "COMMAND LIST x",
		"COMMAND LIST FILTERBY MODULE x", "COMMAND LIST FILTERBY PATTERN HGETA*", "COMMAND LIST FILTERBY x y", "COMMAND HELP x",
		"CONFIG", "CONFIG foo", "CONFIG GET", "CONFIG GET MAXMEM*-POLICY foo", "CONFIG RESETSTAT", "CONFIG RESETSTAT x", "CONFIG SET save",
		"CONFIG SET maxmemory-policy noeviction", "CLIENT foo", "CLIENT SETNAME",
	}
	for name, c := range commands {
		if c.kind != connection {
			words := strings.Join([]string{name, "a", "b", "c", "d", "e"}[:max(c.args, 2-c.args)], " ")
			lines = append(lines, "COMMAND GETKEYS "+words, "COMMAND GETKEYSANDFLAGS "+words)
		}
		got, want := elements(elements(ours.do(t, "COMMAND", "INFO", name))[0]), elements(elements(theirs.do(t, "COMMAND", "INFO", name))[0])
		for _, flag := range []string{"+readonly\r", "+write\r", "+denyoom\r"} {
			if strings.Contains(got[2], flag) != strings.Contains(want[2], flag) {
				t.Errorf("%s has the flags %q, and in Redis %q", name, got[2], want[2])
			}
		}
		if len(got) != len(want) || !slices.Equal(got[:2], want[:2]) || !slices.Equal(got[3:6], want[3:6]) {
			t.Errorf("%s is described as %q, and by Redis as %q", name, got, want)
		}
	}
	for _, line := range lines {
		if got, want := ours.do(t, strings.Fields(line)...), theirs.do(t, strings.Fields(line)...); got != want {
			t.Errorf("%s: the reply is %q, and that of Redis %q", line, got, want)
		}
	}
}

func TestListsOfCommandsAgree(t *testing.T) {
	_, address := open(t, 1)
	c := dial(t, address)
	count := c.do(t, "COMMAND", "COUNT")
	for _, line := range []string{"COMMAND", "COMMAND INFO", "COMMAND LIST"} {
		if n := len(elements(c.do(t, strings.Fields(line)...))); n != len(commands) || count != fmt.Sprintf(":%d\r\n", n) {
			t.Errorf("%s has %d commands of %d, and the count is %q", line, n, len(commands), count)
		}
	}
	for command := range subcommands {
		help := elements(c.do(t, command, "HELP"))
		if len(help) < 2 {
			t.Fatalf("%s HELP: %q", command, help)
		}
		for _, sub := range help[1:] {
			if got := c.do(t, command, strings.Trim(sub, "+\r\n")); strings.HasPrefix(got, "-ERR unknown") {
				t.Errorf("%s HELP lists %q: %q", command, sub, got)
			}
		}
	}
}
