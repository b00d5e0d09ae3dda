package service

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"strings"
	"testing"
)

func TestFlagsTakeHostNames(t *testing.T) {
	defer func(old *flag.FlagSet) { flag.CommandLine = old }(flag.CommandLine)
	flag.CommandLine = flag.NewFlagSet("kv", flag.ContinueOnError)
	s := New("kv")
	err := flag.CommandLine.Parse([]string{"-id", "1", "-key", "key", "-bind", "one.test:1,10.1.0.1:2", "-peers", "all.test:3,10.0.0.2:4"})
	if err != nil {
		t.Fatal(err)
	}
	c, err := s.processor.Resolve()
	got := fmt.Sprintln(c.BindName, c.Bind.Port(), c.Links[0].Bind, c.PeerNames, c.Peers)
	if err != nil || got != "one.test 1 10.1.0.1:2 [all.test:3] [10.0.0.2:4]\n" {
		t.Errorf("the settings are %s%v", got, err)
	}
	flag.Set("peers", "no-port.test")
	if _, _, err := s.connect(t.Context()); !errors.Is(err, errFlags) {
		t.Errorf("a name without a port: %v", err)
	}
}

func TestOnlyAVersionBelowTheDefaultCausesAWarning(t *testing.T) {
	defer func(old *flag.FlagSet) { flag.CommandLine = old }(flag.CommandLine)
	defer log.SetOutput(log.Writer())
	for arg, want := range map[string]bool{"-max-version=1": true, "-max-version=2": false, "-max-version=3": false, "-detect=1s": false} {
		flag.CommandLine = flag.NewFlagSet("lock", flag.PanicOnError)
		s := New("lock")
		s.VersionsWithDefault(0, 3, 2)
		flag.CommandLine.Parse([]string{"-in-memory", arg})
		var logged strings.Builder
		log.SetOutput(&logged)
		err := s.Run(nothing{}, nil) // It fails at once, because -id is missing.
		if !errors.Is(err, errFlags) || strings.Contains(logged.String(), "known fault") != want {
			t.Errorf("%s: %v, and the log has %q", arg, err, &logged)
		}
	}
}

func TestStrayWordsAreRefused(t *testing.T) {
	defer func(old *flag.FlagSet) { flag.CommandLine = old }(flag.CommandLine)
	for args, word := range map[string]string{"-in-memory -voters 1 2 3": "2", "-voters 1 2 3 -in-memory": "2", "-in-memory false": "false"} {
		flag.CommandLine = flag.NewFlagSet("kv", flag.PanicOnError)
		s := New("kv")
		flag.CommandLine.Parse(strings.Fields(args))
		if err := s.Run(nothing{}, nil); !errors.Is(err, errFlags) || !strings.Contains(err.Error(), fmt.Sprintf("%q is no flag", word)) {
			t.Errorf("%q: %v", args, err)
		}
	}
}

func TestFlagsMustSayWhereTheDataAre(t *testing.T) {
	defer func(old *flag.FlagSet) { flag.CommandLine = old }(flag.CommandLine)
	for args, refused := range map[string]bool{"": true, "-data=": true, "-data=dir -in-memory": true, "-data=dir": false, "-in-memory": false} {
		flag.CommandLine = flag.NewFlagSet("kv", flag.PanicOnError)
		s := New("kv")
		flag.CommandLine.Parse(strings.Fields(args))
		err := s.Run(nothing{}, nil) // It fails in any case, because -id is missing.
		if !errors.Is(err, errFlags) || strings.Contains(err.Error(), "-data with a directory, or -in-memory") != refused {
			t.Errorf("%q: %v", args, err)
		}
	}
}

func TestFlagsGiveAnArchiveAndAnotherName(t *testing.T) {
	defer func(old *flag.FlagSet) { flag.CommandLine = old }(flag.CommandLine)
	for args, refused := range map[string]bool{"-data=dir": true, "-in-memory -archive-bytes=9": true, "-data=dir -archive-bytes=9": false} {
		flag.CommandLine = flag.NewFlagSet("kv", flag.PanicOnError)
		s := New("kv")
		flag.CommandLine.Parse(strings.Fields("-name=trial -archive=old " + args))
		err := s.Run(nothing{}, nil) // It fails in any case, because -id is missing.
		if !errors.Is(err, errFlags) || strings.Contains(err.Error(), "-archive needs") != refused {
			t.Errorf("%q: %v", args, err)
		}
		if o := &s.options; o.Archive != "old" || o.Name != "trial" || s.processor.Cluster != "trial" {
			t.Errorf("%q gives %+v in the cluster %q", args, o, s.processor.Cluster)
		}
	}
}
