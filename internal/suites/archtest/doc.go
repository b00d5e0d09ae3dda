// Package archtest tests the structure of this module. It has no code of its own.
// Its tests read the source of all packages and fail if
//
//   - a package is not in the plan (plan_test.go), or imports what the plan does
//     not allow;
//   - a pure package uses a clock, a goroutine, a socket or the like;
//   - a program that imports stampede/evs would need more modules than before;
//   - the examples or links in the documents do not work;
//   - the figures in the documents are not those of the recording.
//
// Add a new package to the plan. Then -update adds a public one to docs/architecture.md:
//
//	go test ./internal/suites/archtest -run TestPackageList -update
package archtest
