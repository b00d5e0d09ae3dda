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

// This file answers an unknown verb or flag with the one whose spelling is nearest.

// guessVerb returns the verb below parent that word probably stands for, or "".
func guessVerb(parent *cobra.Command, word string) string {
	word = strings.ToLower(word)
	var names []string
	for _, v := range parent.Commands() {
		if v.IsAvailableCommand() || v.Name() == "help" {
			names = append(names, v.Name())
		}
	}
	if i := slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, word) }); i >= 0 && word != "" {
		return names[i]
	}
	return spelling.Nearest(word, names)
}

// verbAdvice returns the end of the error about a word after verb that is not one of its verbs, or "".
func verbAdvice(verb *cobra.Command, word string) string {
	prefix := ""
	if verbName(verb) == "daemon" { // as in "daemon status"
		verb, prefix = verb.Root(), "stampede "
	}
	name := guessVerb(verb, word)
	if name == "" {
		return ""
	}
	return ": do you mean " + prefix + name + "?"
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
	for _, name := range []string{word, "daemon-" + word} {
		if verb.Flags().Lookup(name) != nil {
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
