// Package aged tests what operations cost on a replicated service that has run for months. Such a service has a long log
// of short entries, full tables, and many starts behind it. The tests count system calls, allocated bytes and descriptors.
// The benchmarks time a start, a catch-up and a restore with a million entries, and commands during a catch-up:
//
//	go test ./internal/suites/aged -run - -bench . -benchtime 1x
//
// It also tests that a host with a daemon needs no more memory after a long life than after a short one, and that no goroutine leaks.
package aged
