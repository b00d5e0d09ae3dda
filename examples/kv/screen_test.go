package main

import (
	"strings"
	"testing"
)

func TestEmptyOptionIsRefusedAsByRedis(t *testing.T) {
	theirs := dialRedis(t)
	_, address := open(t, 1)
	ours := dial(t, address)
	for _, command := range []string{
		"SET|lock|first",
		"SET|lock|second|NX|EX|1000|",
		"SET|lock|second||NX",
		"SET|lock|second|EX|",
		"EXPIRE|lock|0|XX|",
		"PEXPIRE|lock|0|",
		"EXPIREAT|lock|1|",
		"PEXPIREAT|lock|1|",
		"SCAN|0|MATCH|x|",
		"SCAN|0|MATCH|",
		"GET|lock",
		"SET||",
	} {
		args := strings.Split(command, "|")
		if got, want := ours.do(t, args...), theirs.do(t, args...); got != want {
			t.Errorf("%q: the reply is %q, and that of Redis %q", args, got, want)
		}
	}
}

func TestCostlyPatternIsRefused(t *testing.T) {
	_, address := open(t, 1)
	c := dial(t, address)
	key := strings.Repeat("a", 10*maxPattern)
	c.do(t, "SET", key, "1")
	for pattern, want := range map[string]string{
		"*" + key[:maxPattern-1]: key,
		key + "*":                key,
		"?" + key[1:]:            key,
		"*" + key[:maxPattern]:   "-ERR the pattern has over 256 bytes",
		"[" + key + "]":          "-ERR the pattern has over 256 bytes",
	} {
		for _, args := range [][]string{{"KEYS", pattern}, {"SCAN", "0", "MATCH", pattern}} {
			if got := c.do(t, args...); !strings.Contains(got, want) {
				t.Errorf("%.20q with %d bytes: %.100q", args, len(pattern), got)
			}
		}
	}
}
