package main

import (
	"os"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) { rig.ExampleMain(m, main) }

// A Leave with the signal's context would return that context's error, so the program would exit with status 1.
func TestInterruptLeavesTheCluster(t *testing.T) {
	start := rig.PrepareExample(t)
	first := start("1")
	start("2")
	third := start("3")
	first.Await(t, `members are now \[1 2 3\]`)
	third.Await(t, `members are now`)

	third.Stop(t, os.Interrupt)
	testenv.Must(t, third.Wait(t))
	first.Await(t, `members are now \[1 2\]`)
}

func TestInterruptEndsTheWaitForTheOthers(t *testing.T) {
	p := rig.PrepareExample(t)("1")
	p.Await(t, "waiting for processors")
	p.Stop(t, os.Interrupt)
	testenv.Must(t, p.Wait(t))
}
