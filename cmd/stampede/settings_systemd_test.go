package main

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

// environmentFiles has the variables that systemd finds in each text.
var environmentFiles = map[string]map[string]string{
	"A=1\nA=2":                        {"A": "2"},
	"  A = 1, 2  \r\nB=\r\n":          {"A": "1, 2", "B": ""},
	"#A=1\n;B=2\nexport C=3\nD\n":     {},
	`A="1,2,3"`:                       {"A": "1,2,3"},
	`A='x \" y'  `:                    {"A": `x \" y`},
	`A="x \" \n \\" 'y'z`:             {"A": `x " \n \yz`},
	"A=1,\\\n2\nB=\"3\nC=4\"\nD=x\\y": {"A": "1,2", "B": "3\nC=4", "D": "xy"},
	`A=it's # no comment`:             {"A": "it's # no comment"},
}

func TestEnvironmentFile(t *testing.T) {
	for text, want := range environmentFiles {
		if got := parseEnvironmentFile(text); !maps.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

// Every value that is found is found again when it is written in double quotes.
func FuzzEnvironmentFile(f *testing.F) {
	for text := range environmentFiles {
		f.Add(text)
	}
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`)
	f.Fuzz(func(t *testing.T, text string) {
		for name, value := range parseEnvironmentFile(text) {
			line := name + `="` + escape.Replace(value) + `"`
			if got := parseEnvironmentFile(line); len(got) != 1 || got[name] != value {
				t.Errorf("%q: got %q, want %q", line, got, value)
			}
		}
	})
}

func TestUnitVariables(t *testing.T) {
	first, second, directory := configFile(t, "A=first\nB=first"), configFile(t, "B=second"), t.TempDir()
	got, problems := readUnitVariables(strings.Join([]string{
		"EnvironmentFiles=" + first + " (ignore_errors=yes)", "EnvironmentFiles=" + second + " (ignore_errors=no)",
		"EnvironmentFiles=/nonexistent (ignore_errors=yes)", "EnvironmentFiles=" + directory, `Environment=A=unit "C=1, 2"`, "LoadState=loaded",
	}, "\n"))
	want := []unitVariable{{"A", "first", first}, {"B", "second", second}, {"C", "1, 2", unitName}}
	if !slices.Equal(got, want) || len(problems) != 1 {
		t.Errorf("got %v and %v, want %v and one problem", got, problems, want)
	}
}

// The unit's variables apply to the unit's file and to no other. The environment and flags override them.
func TestSettingsOfTheUnit(t *testing.T) {
	service, other := configFile(t, "id = 1\nmtu = 1300"), configFile(t, "id = 7")
	unit := []unitVariable{{"STAMPEDE_CONFIG", service, unitName}, {"STAMPEDE_CLUSTER", "unit", unitName}, {"STAMPEDE_ID", "2", environmentFile}}
	t.Setenv("STAMPEDE_CLUSTER", "shell")
	for arg, want := range map[string]string{
		"":                    "2 STAMPEDE_ID in " + environmentFile,
		"--config=" + service: "2 STAMPEDE_ID in " + environmentFile,
		"--config=" + other:   "7 " + other + ":1",
		"--config=":           " default",
		"--id=3":              "3 --id",
		"--dev":               "1 --dev",
	} {
		s, flags := &settings{daemon: true, unit: func() []unitVariable { return unit }}, &pflag.FlagSet{}
		s.define(flags, processorFlags)
		if err := flags.Parse(strings.Fields(arg)); err != nil {
			t.Fatal(err)
		}
		e, err := s.load(flags)
		if err != nil {
			t.Fatalf("%q: %v", arg, err)
		}
		if got := e.Text("id") + " " + e.Origin("id"); got != want || e.Text("cluster") != "shell" {
			t.Errorf("%q: id %s, want %s; cluster %s", arg, got, want, e.Text("cluster"))
		}
	}
}
