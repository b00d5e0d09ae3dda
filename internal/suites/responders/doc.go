// Package responders tests programs that send what they have received, under more load than they can take. Nearly each
// shape of programs runs with the default limits, in simulated time. The long tests have all shapes, and -v shows their figures:
//
//	LONG_TESTS=1 go test -v ./internal/suites/responders
package responders
