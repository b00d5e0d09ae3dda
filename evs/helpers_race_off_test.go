//go:build !race

package evs_test

const raceEnabled = false
