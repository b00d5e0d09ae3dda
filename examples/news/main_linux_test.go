package main

import (
	"regexp"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) { rig.ExampleMain(m, main) }

func TestAllPrintTheSameOrder(t *testing.T) {
	p := rig.PrepareExample(t)()
	testenv.Must(t, p.Wait(t))
	output := p.Log(t)
	orders := regexp.MustCompile(`\[("hello from \d" ?){3}\]`).FindAllString(output, -1)
	if len(orders) != 3 || orders[0] != orders[1] || orders[1] != orders[2] {
		t.Errorf("the members do not print the same three messages:\n%s", output)
	}
}
