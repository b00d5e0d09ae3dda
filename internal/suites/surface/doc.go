// Package surface finds out who needs each exported name of the public packages. It has no code of its own.
//
// A name gets the first class that fits:
//
//	shown   its package is promised as a whole, or the manual or an example shows it
//	needed  a shown name cannot be used without it: a type in its signature, a constant of such a type, an error, a
//	        method of an interface, or a field that is printed as JSON or as a metric
//	shared  other packages of this module use it
//	local   at most its own package and tests use it
//
// The first two classes are what docs/compatibility.md promises. A local name should not be exported, so a test fails unless
// testdata/local.txt gives the reason. To print the class of each name:
//
//	go test ./internal/suites/surface -v -run TestLocalNamesHaveAReason
//
// At a release, this writes the promised names to the file with which package compat checks the next one:
//
//	go test ./internal/suites/surface -run TestLocalNamesHaveAReason -release 1.2.0
//
// Go code is type-checked for the system that runs the test. Markdown can only be searched for words, so the class
// "shown" errs towards too many names.
package surface
