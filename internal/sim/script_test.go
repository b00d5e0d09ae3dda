package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestScriptsArePrintedAsTheyWereRead(t *testing.T) {
	for seed := uint64(0); seed <= 200; seed++ {
		if seed == 0 {
			parse(t, Generate(3006201, Shape{})) // once had a time before the beginning
			continue
		}
		text := Generate(seed, Shape{Long: seed%20 == 0, Lies: 50, Attacks: 50})
		if got := parse(t, text).Text(); got != text {
			t.Fatalf("seed %d:\n%s\nis printed as\n%s", seed, text, got)
		}
	}
	text := "# why\n\nprocessors 1 2   # two\n  start all\n"
	if got := parse(t, text).Text(); got != text {
		t.Errorf("%q is printed as %q", text, got)
	}
}

func TestErrorsNameTheLine(t *testing.T) {
	for line, want := range map[string]string{
		"jump 1":                    `unknown command "jump"`,
		"start":                     "expected a processor at the end",
		"start 4":                   "the script has no processor 4",
		"start 1 at 3ms":            `unexpected "at 3ms"`,
		"at soon start 1":           `"soon" is not a duration such as 1.5s, 20ms or 100us`,
		"processors 4":              "the processors are already declared",
		"set colour red":            `unknown setting "colour"`,
		"set datagram 12":           `datagram: "12" is not a number from 272 to 9000`,
		"set datagram":              "expected an argument at the end",
		"set echo maybe":            `echo: "maybe" is not one of off, on`,
		"set detect 5":              `detect: "5" is not a duration such as 1.5s, 20ms or 100us`,
		"set compress lzma":         `compress: "lzma" is not one of off, s2, zstd`,
		"set window 3 of 9":         "the script has no processor 9",
		"seed -1":                   `"-1" is not a number from 0 to 4611686018427387904`,
		"send 1 loudly":             `"loudly" is not one of unordered, fifo, agreed, safe, any`,
		"send 1 agreed a b":         `unexpected "b"`,
		"send 1 agreed size 9..3":   `"3" is not a number from 9 to 4194304`,
		"network loss 5":            `"5" is not a percentage from 0% to 100%`,
		"network loss 101%":         `"101%" is not a percentage from 0% to 100%`,
		"network colour 3":          `unexpected "colour 3"`,
		"cut 1":                     `expected a path such as 1>2 or 1-2 before "1"`,
		"cut 1>7":                   "the script has no processor 7",
		"partition 1 | x":           `expected a processor before "x"`,
		"drop green":                `unknown kind of datagram or option "green"`,
		"drop with wheels":          `"wheels" is not a type of frame: data, fragment, set, stamp, handoff or accept`,
		"until 1":                   "expected an argument at the end",
		"until 1 sang":              `unknown condition "sang"`,
		"until 1 sent flowers":      `unknown kind of datagram or frame "flowers"`,
		"until 1 in 2":              `"2" is not a set of processors such as {1,2}`,
		"until 1 in {2":             `"{2" is not a set of processors such as {1,2}`,
		"when 1 down wait 3s":       `expected "do" before "wait 3s"`,
		"when 1 down do wait 3s":    "wait takes time and cannot follow do",
		"expect 1 a":                `"1" is not the id of a processor with a colon`,
		"app 1 idle":                `"idle" is not one of prompt, stopped, slow`,
		"clock 1 stopped":           `unexpected "stopped"`,
		"buffer 1 5":                "the script has no processor 5",
		"crash 1 sending some":      `"some" is not a number from 0 to 1048576`,
		"handoff 1 2":               `expected "to" before "2"`,
		"lie 1 boast":               `"boast" is not a kind of datagram`,
		"lie 1 ack Size=3":          "Size=3: there is no field Size in wire.Ack",
		"lie 1 ack Digest=much":     `Digest=much: "much" is not a number, +N, -N, max or none`,
		"forge join Rows.x.Owner=3": `Rows.x.Owner=3: "x" is not an index`,
	} {
		_, err := Parse("file", "processors 1 2 3\n# a comment\n"+line+"\n")
		if err == nil || !strings.Contains(err.Error(), want) || !strings.HasPrefix(err.Error(), "file:3: ") {
			t.Errorf("%q: %v, want %q", line, err, want)
		}
	}
	for text, want := range map[string]string{
		"":               "the script is empty; its first command must be processors",
		"start 1":        "the first command must be processors",
		"processors 1 1": "named twice",
		"processors 0":   `"0" is not a number from 1 to 16777215`,
		"processors one": `"one" is not a number from 1 to 16777215`,
	} {
		if _, err := Parse("file", text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// Shrink finds the three lines of a long script that cause its failure.
func TestShrinkFindsWhatMatters(t *testing.T) {
	testenv.OnRequest(t)
	text := Generate(5, Shape{Hosts: 6})
	text = strings.Replace(text, "start all", "", 1)
	lines := strings.Split(strings.TrimSpace(text), "\n")
	lines = lines[:len(lines)-1] // converge
	lines = slices.Insert(lines, len(lines), "start all", "heal", "resume all", "until all together",
		"send 2 agreed boom times 40 size 10..500", "wait 2s", "require not 1 delivered boom1")
	s := parse(t, strings.Join(lines, "\n"))
	var r Runner
	res := r.Run(s, Options{})
	if res.Failure == nil || res.Failure.Class != "require" {
		t.Fatalf("the planted failure is not there: %v\n%s", res.Failure, s.Text())
	}
	small := Shrink(&r, s, "require", 2000)
	if res := r.Run(small, Options{}); res.Failure == nil || res.Failure.Class != "require" {
		t.Fatalf("the shorter script does not fail: %v\n%s", res.Failure, small.Text())
	}
	if len(small.Lines) > 8 || len(small.Processors) > 2 {
		t.Errorf("not as short as it could be:\n%s", small.Text())
	}
}

func TestShrinkGivesUpInTime(t *testing.T) {
	s := parse(t, formed+strings.Repeat("wait 1ms\n", 50)+"require 1 down\n")
	if small := Shrink(new(Runner), s, "require", 0); small != s {
		t.Error("it ran worlds that it was not allowed")
	}
}

func TestShrunkPartitionsKeepTheirSides(t *testing.T) {
	for _, c := range [][3]string{
		{"at 3ms partition 1 2 | 3 4", "3", "at 3ms partition 1 2 | 4"},
		{"partition 1 2 | 3", "3", "partition 1 2"},
		{"partition 1 | 2 | 3", "2", "partition 1 | 3"},
		{"crash 3", "3", "crash 3"},
	} {
		if got := withoutSide(c[0], c[1]); got != c[2] {
			t.Errorf("%q without %s is %q, want %q", c[0], c[1], got, c[2])
		}
	}
}

func TestScriptsHaveLimits(t *testing.T) {
	most := "processors"
	for id := range maxProcessors {
		most += fmt.Sprint(" ", id+1)
	}
	if _, err := Parse("s", most); err != nil {
		t.Error(err)
	}
	for more, want := range map[string]string{
		strings.Repeat("\n#", maxLines):                "more than 100000 lines",
		"\nset message 4194304 of 1\nset pool 64 of 1": "4 GiB for one",
		"\nset history 65536\nset datagram 9000":       "256 GiB for all",
	} {
		if _, err := Parse("s", most+more); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: %v", more, err)
		}
	}
}
