// Package fuzz helps to fuzz programs that receive the datagrams of processors: Stampede, other
// implementations, and devices in between. README.md is a guide.
// Only the names that the manual and the examples show, and those that they need, stay compatible (docs/compatibility.md).
//
// [Conversation] generates valid traffic, and [Mutate] or a [Mutator] makes a few changes in it. For a decoder without
// state, [Datagram] and [Bend] do the same with one datagram.
//
// The tests of this package fuzz whole processors in this way. Fuzz targets for a single decoder are in its package.
package fuzz
