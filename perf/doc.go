// Package perf contains a histogram that is fast enough for every message, and
// functions that turn structs of counters into names and values, or
// into text for Prometheus.
// Only the names that the manual and the examples show, and those that they need, stay compatible (docs/compatibility.md).
//
// A [Histogram] records values such as latencies, and returns their quantiles.
//
// There is no type for counters. A component has a struct with fields of type
// uint64. The goroutine that owns it increments them, and gives copies of the
// struct to other goroutines. [Each] lists the fields of such a copy, and
// [WritePrometheus] exports them. So a counter costs one increment, and need not
// be registered.
//
// Nothing in this package is safe for concurrent use.
package perf
