// Package prefetch loads memory into the CPU's cache without waiting for it. It does nothing except on x86-64.
package prefetch
