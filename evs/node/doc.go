// Package node tests the package stampede for Node.js, which is in this directory. It has no Go code but
// its tests. docs/node.md is the manual.
package node
