// Package python tests the Python package stampede, which is in this directory. It has no Go code but
// its tests. docs/python.md is the manual.
package python
