//go:build !unix

package main

// No daemon runs on these systems, so they need no locks.

func lockShared(string) (unlock func()) { return func() {} }

func tryExclusively(_ string, change func()) { change() }
