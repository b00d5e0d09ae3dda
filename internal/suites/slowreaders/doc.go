// Package slowreaders tests who waits for a reader that is slower than its senders, and with how much memory. The tests
// run in simulated time. The long tests have more rates and restarts, and -v shows their figures:
//
//	LONG_TESTS=1 go test -v ./internal/suites/slowreaders
package slowreaders
