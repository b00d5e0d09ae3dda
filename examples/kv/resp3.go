package main

import (
	"strconv"
	"strings"

	"github.com/tidwall/redcon"
)

// The replies in the log are in version 2 of the Redis protocol. A client that has sent HELLO 3 gets them in version 3, which has
// types of its own for null and for pairs.

// hello handles HELLO [version [AUTH user password] [SETNAME name]], with which current client libraries begin.
func (c *conn) hello(args [][]byte) {
	b, version := &c.batch, c.version
	if len(args) > 1 {
		n, ok := parseInt(args[1])
		if !ok {
			b.error("ERR Protocol version is not an integer or out of range")
			return
		}
		if n != 2 && n != 3 {
			b.error("NOPROTO unsupported protocol version")
			return
		}
		version = int(n)
	}
	for rest := args[min(len(args), 2):]; len(rest) > 0; {
		switch option := strings.ToLower(string(rest[0])); {
		case option == "auth" && len(rest) > 2 && string(rest[1]) == "default": // it has no password, so any is right
			rest = rest[3:]
		case option == "auth" && len(rest) > 2:
			b.error("WRONGPASS invalid username-password pair or user is disabled.")
			return
		case option == "setname" && len(rest) > 1:
			if refusal := c.setName(rest[1]); refusal != nil {
				b.answer(refusal)
				return
			}
			rest = rest[2:]
		default:
			b.error("ERR Syntax error in HELLO option '" + string(rest[0]) + "'")
			return
		}
	}
	c.flush(true) // the commands before it get their replies in the old version; an error comes again
	c.version = version
	r := c.appendPairs(nil, 6)
	for _, word := range []string{"server", "redis", "version", redisVersion, "mode", "standalone", "role", "master"} {
		r = redcon.AppendBulkString(r, word)
	}
	r = redcon.AppendInt(redcon.AppendBulkString(r, "proto"), int64(version))
	r = redcon.AppendArray(redcon.AppendBulkString(r, "modules"), 0)
	b.answer(r)
}

// redisVersion is the one whose commands and errors this program has. Some libraries look at it.
const redisVersion = "7.0.0"

// appendPairs begins a reply of n keys and values.
func (c *conn) appendPairs(b []byte, n int) []byte {
	if c.version == 3 {
		return append(strconv.AppendInt(append(b, '%'), int64(n), 10), "\r\n"...)
	}
	return redcon.AppendArray(b, 2*n)
}

// appendSet adds the words of a text as a set.
func (c *conn) appendSet(b []byte, text string) []byte {
	words, at := strings.Fields(text), len(b)
	if b = redcon.AppendArray(b, len(words)); c.version == 3 {
		b[at] = '~'
	}
	return appendWords(b, words)
}

func (c *conn) appendNull(b []byte) []byte {
	if c.version == 3 {
		return append(b, "_\r\n"...)
	}
	return redcon.AppendNull(b)
}

// appendReply adds the reply to a command in the client's version of the protocol. pairs tells that an array has keys and values.
func (c *conn) appendReply(b []byte, r redcon.RESP, pairs bool) []byte {
	switch {
	case c.version != 3:
		return append(b, r.Raw...)
	case r.Type == redcon.Bulk && r.Data == nil:
		return c.appendNull(b)
	case r.Type != redcon.Array:
		return append(b, r.Raw...)
	case pairs:
		b = c.appendPairs(b, r.Count/2)
	default:
		b = redcon.AppendArray(b, r.Count)
	}
	r.ForEach(func(element redcon.RESP) bool {
		b = c.appendReply(b, element, false)
		return true
	})
	return b
}

// client answers the subcommands of CLIENT, with which libraries tell who they are.
func (c *conn) client(sub string, args [][]byte) []byte {
	switch {
	case sub == "getname" && c.name == "":
		return c.appendNull(nil)
	case sub == "getname":
		return redcon.AppendBulkString(nil, c.name)
	case sub == "id":
		return redcon.AppendInt(nil, c.id)
	case sub == "setname":
		if refusal := c.setName(args[0]); refusal != nil {
			return refusal
		}
	}
	return redcon.AppendOK(nil) // also for SETINFO, which only CLIENT LIST and CLIENT INFO would show
}

// setName gives the connection a name, or returns the error reply.
func (c *conn) setName(name []byte) (refusal []byte) {
	const longest = 1024
	if len(name) > longest {
		return failure("ERR a client name has at most %d bytes", longest)
	}
	c.name = string(name)
	return nil
}
