package corosync

import (
	"flag"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

var (
	givenProgram   = flag.String("program", "", "a conformance test that is built already, for TestGivenProgram")
	givenSuite     = flag.String("suite", "one", "the suite of -program")
	givenLibraries = flag.String("libraries", "", "the directory with the libraries for -program")
	givenDaemon    = flag.String("daemon", "", "the program stampede for -program")
)

// Package compat uses this test to combine the program, the libraries and the daemons of different versions.
func TestGivenProgram(t *testing.T) {
	if *givenProgram == "" {
		t.Skip("needs the flag -program")
	}
	l := rig.AsCorosync(*givenDaemon, *givenLibraries)
	testenv.Must(t, newCluster(t, l, suites[*givenSuite]).run(*givenProgram, *givenSuite))
}
