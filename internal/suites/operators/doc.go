// Package operators lets simulated operators change the keys and the voters of a cluster, with restarts, cuts and changes of
// mind. It has only tests. To try more worlds:
//
//	go test ./internal/suites/operators -worlds 100
package operators
