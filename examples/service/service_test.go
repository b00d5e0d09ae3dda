package service

import (
	"errors"
	"flag"
	"fmt"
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
