// Package trace reads and writes the record of what processors did. docs/lab.md describes the format.
//
// A process that is killed can leave an incomplete line at the end of its file. A Reader skips it, and Open removes it.
package trace
