//go:build race

package evs_test

const raceEnabled = true
