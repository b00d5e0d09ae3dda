package main

import (
	"os"
	"strings"
	"testing"

	"stampede/internal/daemon/conf"
	"stampede/internal/testkit/testenv"
)

func TestCorosyncConfMarksAsKnetUnlessToldOtherwise(t *testing.T) {
	path := t.TempDir() + "/conf"
	for _, c := range []struct {
		line, setting string
		want          int
		refused       bool
	}{
		{"", "", 4, false}, {"ip_dscp: 0", "", 4, false}, {"ip_dscp: ef", "", 46, false},
		{"", "0", 0, false}, {"ip_dscp: ef", "8", 8, true},
	} {
		text := "totem {;version: 2;" + c.line + ";};nodelist {;node {;nodeid: 1;ring0_addr: 127.0.0.1;};}"
		testenv.Must(t, os.WriteFile(path, []byte(strings.ReplaceAll(text, ";", "\n")), 0o600))
		e := conf.New()
		if c.setting != "" {
			testenv.Must(t, e.Set("dscp", c.setting, "STAMPEDE_DSCP"))
		}
		if err := readCorosync(e, path); (err != nil) != c.refused || e.Processor.Socket.DSCP != c.want {
			t.Errorf("%+v: got %d, %v", c, e.Processor.Socket.DSCP, err)
		}
	}
}
