// Package ci holds the tests that are steps of the script run in this directory. They work on the whole repository, and
// one of them runs "go test ./..." itself. That pattern leaves out directories whose names begin with a dot, so run them
// by the name of their step:
//
//	.ci/run packages systems fork readme runner
package ci
