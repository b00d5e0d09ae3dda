package main

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/redcon"
)

// This file has COMMAND and CONFIG, with which tools and libraries find out what the server has.

// subcommands has the number of words of each subcommand, as in command.args.
var subcommands = map[string]map[string]int{
	"client":  {"getname": -2, "help": 2, "id": -2, "setinfo": 4, "setname": 3},
	"command": {"count": 2, "docs": -2, "getkeys": -4, "getkeysandflags": -4, "help": 2, "info": -2, "list": -2},
	"config":  {"get": -3, "help": 2, "resetstat": 2, "set": -4},
}

// subcommand answers CLIENT, COMMAND and CONFIG.
func (c *conn) subcommand(args [][]byte) []byte {
	if len(args) == 1 {
		return c.describe(nil)
	}
	command, sub := name(args), name(args[1:])
	switch words, known := subcommands[command][sub]; {
	case !known:
		return failure("ERR unknown subcommand '%.128s'. Try %s HELP.", args[1], strings.ToUpper(command))
	case !hasWords(args, words):
		return failure(errWrongNumber, command+"|"+sub)
	case sub == "help":
		names := slices.Sorted(maps.Keys(subcommands[command]))
		reply := redcon.AppendString(redcon.AppendArray(nil, 1+len(names)), strings.ToUpper(command)+" has these subcommands here:")
		return appendWords(reply, strings.Fields(strings.ToUpper(strings.Join(names, " "))))
	case command == "client":
		return c.client(sub, args[2:])
	case command == "config":
		return c.config(sub, args[2:])
	case sub == "count":
		return redcon.AppendInt(nil, int64(len(commands)))
	case sub == "docs": // this server has no documentation
		return c.appendPairs(nil, 0)
	case sub == "info":
		return c.describe(args[2:])
	case sub == "list":
		return listCommands(args[2:])
	}
	return c.getKeys(args[2:], sub == "getkeysandflags")
}

func failure(format string, args ...any) []byte {
	return redcon.AppendError(nil, fmt.Sprintf(format, args...))
}

func appendWords(b []byte, words []string) []byte {
	for _, word := range words {
		b = redcon.AppendString(b, word)
	}
	return b
}

// describe answers COMMAND INFO. This server has no ACL categories, and gives no tips, key specifications or subcommands.
func (c *conn) describe(names [][]byte) []byte {
	if len(names) == 0 {
		for _, n := range slices.Sorted(maps.Keys(commands)) {
			names = append(names, []byte(n))
		}
	}
	b := redcon.AppendArray(nil, len(names))
	for i := range names {
		n := name(names[i:])
		found, known := commands[n]
		if !known {
			b = c.appendNull(b)
			continue
		}
		b = redcon.AppendInt(redcon.AppendBulkString(redcon.AppendArray(b, 10), n), int64(found.args))
		b = c.appendSet(b, [...]string{reads: "readonly", removes: "write", writes: "write denyoom"}[found.kind])
		first, last, step := keyPositions(n)
		b = redcon.AppendInt(redcon.AppendInt(redcon.AppendInt(b, int64(first)), int64(last)), int64(step))
		for range 4 {
			b = c.appendSet(b, "")
		}
	}
	return b
}

// listCommands answers COMMAND LIST [FILTERBY filter value]. No command is in a module or an ACL category.
func listCommands(args [][]byte) []byte {
	r := run{}
	names := slices.Sorted(maps.Keys(commands))
	if len(args) > 0 {
		if len(args) != 3 || name(args) != "filterby" || !slices.Contains([]string{"pattern", "module", "aclcat"}, name(args[1:])) {
			return failure(errSyntax)
		}
		if problem := patternProblem(args[2]); problem != "" {
			return failure("%s", problem)
		}
		pattern := newMatcher(name(args[2:]))
		names = slices.DeleteFunc(names, func(n string) bool { return name(args[1:]) != "pattern" || !pattern.match(n) })
	}
	r.list(names)
	return r.reply
}

// getKeys answers COMMAND GETKEYS and GETKEYSANDFLAGS.
func (c *conn) getKeys(args [][]byte, withFlags bool) []byte {
	found, known := commands[name(args)]
	keys := keysOf(args)
	switch {
	case !known:
		return failure("ERR Invalid command specified")
	case len(keys) == 0:
		return failure("ERR The command has no key arguments")
	case !hasWords(args, found.args):
		return failure("ERR Invalid number of arguments specified for command")
	}
	b, flags := redcon.AppendArray(nil, len(keys)), keyFlags(args)
	for _, key := range keys {
		if withFlags {
			b = c.appendSet(redcon.AppendBulk(redcon.AppendArray(b, 2), key), flags)
		} else {
			b = redcon.AppendBulk(b, key)
		}
	}
	return b
}

// keyFlags returns how a command uses its keys, in the terms of Redis.
func keyFlags(args [][]byte) string {
	switch n := name(args); n {
	case "exists", "hexists", "hlen", "strlen", "type":
		return "RO"
	case "del", "unlink":
		return "RM delete"
	case "getdel":
		return "RW access delete"
	case "hdel":
		return "RW delete"
	case "append", "hsetnx":
		return "RW insert"
	case "msetnx", "setnx":
		return "OW insert"
	case "decr", "decrby", "getset", "hincrby", "incr", "incrby":
		return "RW access update"
	case "mset", "psetex", "set", "setex":
		if returnsData(args) {
			return "RW access update"
		}
		return "OW update"
	}
	if commands[name(args)].kind == reads {
		return "RO access"
	}
	return "RW update"
}

// config answers the subcommands of CONFIG. All settings of this program are flags, so SET accepts only the present values.
func (c *conn) config(sub string, args [][]byte) []byte {
	settings := map[string]string{
		"appendonly": "yes", "databases": "1", "maxclients": strconv.FormatInt(maxClients, 10),
		"maxmemory": strconv.FormatInt(c.memory, 10), "maxmemory-policy": "noeviction", "save": "",
	}
	switch sub {
	case "get":
		found := map[string]bool{}
		for _, word := range args {
			if problem := patternProblem(word); problem != "" {
				return failure("%s", problem)
			}
			pattern := newMatcher(strings.ToLower(string(word)))
			for setting := range settings {
				if pattern.match(setting) {
					found[setting] = true
				}
			}
		}
		b := c.appendPairs(nil, len(found))
		for _, setting := range slices.Sorted(maps.Keys(found)) {
			b = redcon.AppendBulkString(redcon.AppendBulkString(b, setting), settings[setting])
		}
		return b
	case "set":
		for ; len(args) > 0; args = args[2:] {
			if value, known := settings[name(args)]; !known || len(args) == 1 || value != name(args[1:]) {
				return failure("ERR CONFIG SET cannot change '%.128s': the settings of this server are flags", args[0])
			}
		}
	}
	return redcon.AppendOK(nil) // also for RESETSTAT, because INFO has no statistics that accumulate
}
