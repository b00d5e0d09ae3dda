// Package pacemaker tests Debian's Pacemaker, corosync-qdevice and Corosync's tools, all unmodified, on Stampede's
// daemon and libraries. It has only tests. They need root, take minutes, mostly wait, and run only with a flag:
//
//	go test ./internal/suites/pacemaker -layer stampede
//
// With -layer corosync they run on Corosync, which shows whether a failure is Stampede's.
package pacemaker
