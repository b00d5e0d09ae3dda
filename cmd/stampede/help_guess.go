package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stampede/internal/text/spelling"
)

// This file answers an unknown verb or flag with the one that the user probably wants. The names that
// systemctl, nats, etcdctl and similar programs use come first, because the verb with the most
// similar spelling often does something else: stats is not start, and top is not stop.

// guess maps words that users try to the name that this program uses.
type guess struct {
	words string // verbs or flags that users may try by mistake, separated by spaces
	name  string
	note  string
}

// verbGuesses has the guesses for the verbs below each verb. The key "" is the program itself.
var verbGuesses = map[string][]guess{
	"": {
		{"start run serve server up agent enable", "daemon", "As a service: systemctl start stampede"},
		{"stop down shutdown quit exit disable kill", "leave", "As a service: systemctl stop stampede"},
		{"restart try-restart reload-or-restart", "reload", "To restart the service: systemctl restart stampede"},
		{"daemon-reload refresh", "reload", ""},
		{"pub publish produce emit request req write", "send", ""},
		{"sub subscribe consume receive listen watch tail read reply join", "recv", ""},
		{"put set", "send", "For stored keys, see examples/kv"},
		{"get del txn kv", "recv", "For stored keys, see examples/kv"},
		{"info health endpoint state show is-active is-failed is-enabled alarm", "status", ""},
		{"member nodes peers hosts cluster list ls list-units", "members", ""},
		{"subjects topics channels stream streams", "groups", ""},
		{"connections conns consumer consumers ps", "clients", ""},
		{"events", "monitor", ""},
		{"log logs journal", "monitor", "The log of the service: journalctl -u stampede"},
		{"rtt latency", "ping", ""},
		{"metrics counters", "stats", ""},
		{"cat edit context settings", "config", ""},
		{"doctor diagnose test", "check", ""},
		{"perf benchmark", "bench", ""},
		{"kick", "disconnect", ""},
		{"snapshot backup restore", "replica", ""},
		{"auth", "keys", ""},
		{"nkey genkey", "keygen", ""},
	},
	"config": {
		{"get list ls cat view print dump info", "show", ""},
		{"set edit", "show", "To change settings, edit " + systemFile + " and run stampede reload"},
		{"test validate verify lint", "check", ""},
	},
	"keys": {
		{"ls show get status", "list", ""},
		{"rm remove del delete revoke", "drop", ""},
		{"rotate set switch activate", "use", ""},
		{"new create gen generate", "add", "stampede keygen makes a key"},
		{"install import load", "add", ""},
	},
	"replica": {
		{"list ls info show health", "status", ""},
		{"add remove rm promote member members", "voters", ""},
		{"snapshot save dump", "backup", ""},
		{"logs journal wal audit history replay", "log", ""},
	},
}

// flagGuesses has the guesses for flags. The first one whose flag the verb has is used.
var flagGuesses = []guess{
	{"s H server servers endpoint endpoints host url addr address context config", "socket", ""},
	{"subject topic channel queue", "group", ""},
	{"o w j output write-out format", "json", ""},
	{"command-timeout dial-timeout wait", "timeout", ""},
	{"c f file config-file conf", "config", ""},
	{"c n lines max limit msgs", "count", ""},
	{"print-value-only", "raw", ""},
	{"sleep", "interval", ""},
	{"encrypt encrypted encryption insecure", "seal", ""},
	{"p999", "p99.9", ""},
	{"f y force", "yes", ""},
	{"force-stdin stdin", "lines", ""},
	{"a p port listen addr address host listen-peer-urls", "bind", ""},
	{"routes join seeds initial-cluster", "peers", ""},
	{"n name server-name", "id", ""},
	{"cluster-name initial-cluster-token", "cluster", ""},
	{"m http-port metrics listen-metrics-urls", "daemon-http", ""},
	{"D v debug verbose", "daemon-log-level", ""},
	{"V", "version", ""},
}

func (g *guess) matches(word string) bool { return slices.Contains(strings.Fields(g.words), word) }

// guessVerb returns the verb below parent that word probably stands for, and a note about it. The
// name is empty if there is none.
func guessVerb(parent *cobra.Command, word string) (name, note string) {
	word = strings.ToLower(word)
	for _, g := range verbGuesses[verbName(parent)] {
		if g.matches(word) {
			return g.name, g.note
		}
	}
	var names []string
	for _, v := range parent.Commands() {
		if v.IsAvailableCommand() || v.Name() == "help" {
			names = append(names, v.Name())
		}
	}
	if i := slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, word) }); i >= 0 && word != "" {
		return names[i], ""
	}
	return spelling.Nearest(word, names), ""
}

// verbAdvice returns the end of the error about a word after verb that is not one of its verbs, or "".
func verbAdvice(verb *cobra.Command, word string) string {
	prefix := ""
	if verbName(verb) == "daemon" { // as in "daemon stop"
		verb, prefix = verb.Root(), "stampede "
	}
	name, note := guessVerb(verb, word)
	if name == "" {
		return ""
	}
	return strings.TrimSpace(fmt.Sprintf(": do you mean %s%s? %s", prefix, name, note))
}

// findVerb returns the verb that the arguments of help or man name.
func findVerb(program *cobra.Command, words []string) (*cobra.Command, error) {
	verb, rest, err := program.Find(words)
	if err == nil && len(rest) == 0 {
		return verb, nil
	}
	return verb, fmt.Errorf("there is no verb %q%s", strings.Join(words, " "), cmp.Or(verbAdvice(verb, rest[0]), ": stampede help lists them"))
}

// adviseOnHelpTopics makes cobra's verb help name the probable verb when it is asked about an unknown one.
func adviseOnHelpTopics(program *cobra.Command) {
	program.InitDefaultHelpCmd()
	help, _, _ := program.Find([]string{"help"})
	show := help.Run
	help.Run = func(c *cobra.Command, words []string) {
		if verb, err := findVerb(program, words); err != nil && verb == program {
			c.PrintErrln("stampede: help:", err)
			return
		}
		show(c, words)
	}
}

// guessFlag returns the flag of verb that word probably stands for, or "".
func guessFlag(verb *cobra.Command, word string) string {
	word = strings.ReplaceAll(word, "_", "-")
	candidates := []string{word, "daemon-" + word}
	for _, g := range flagGuesses {
		if g.matches(word) {
			candidates = append(candidates, g.name)
		}
	}
	for _, name := range candidates {
		// In the verbs that take settings, --socket is the kind of network socket, not the daemon's address.
		if f := verb.Flags().Lookup(name); f != nil && (name != "socket" || name == word || !isSetting(f)) {
			return name
		}
	}
	if len(word) == 1 {
		return ""
	}
	var names []string
	verb.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	return spelling.Nearest(word, names)
}

func isSetting(f *pflag.Flag) bool {
	_, is := f.Value.(*setting)
	return is
}

// flagAdvice returns the end of an error of package pflag, or "".
func flagAdvice(verb *cobra.Command, err error) string {
	name := ""
	if e, ok := errors.AsType[*pflag.NotExistError](err); ok {
		if word := e.GetSpecifiedShortnames(); len(word) > 2 { // a long name with one dash
			word, _, _ = strings.Cut(word, "=")
			name = guessFlag(verb, word)
		}
		if name == "" {
			name = guessFlag(verb, e.GetSpecifiedName())
		}
	}
	if e, ok := errors.AsType[*pflag.InvalidValueError](err); ok && e.GetFlag().Name == "socket" && strings.ContainsAny(e.GetValue(), "/.@") {
		name = "daemon-socket"
	}
	if verb.Flags().Lookup(name) == nil {
		return ""
	}
	return ": do you mean --" + name + "?"
}
