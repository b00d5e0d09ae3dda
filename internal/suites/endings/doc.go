// Package endings tests that a successful send arrives, however its program or its daemon ends in good order. With each
// client, a program on one host sends numbered messages, idle or in a flood. At a random point it gets SIGTERM, exits,
// calls exec, closes its handle or is disconnected, or its daemon gets SIGTERM. Another host must receive exactly the
// messages whose sends have succeeded, in their order.
//
// It also stops a daemon whose reader is behind. With each client, the reader must get all messages, or be told.
//
// The quick test draws two endings for each client. The long one tries all, and -seed repeats a draw:
//
//	LONG_TESTS=1 go test -v ./internal/suites/endings
package endings
