// Package contract tests that every interface keeps the same seven promises. table_linux_test.go has a row for each
// interface, and a cell for each promise. docs/promises.md has the promises, and shows that table.
//
// Most cells run real programs in two ways:
//
//   - A sender sends numbered messages, idle or in a flood. At a random point it gets SIGTERM, exits, calls exec, closes its
//     handle or is disconnected, or its daemon gets SIGTERM. Another host must receive exactly the successful sends.
//     The same program is also a reader that is behind when its daemon stops. It must get all messages, or be told.
//   - A probe obeys lines on its standard input, so each check is written once for all languages. Its witness is another
//     probe in the group, or a service that prints the commands which it applies.
//
// A plain go test runs a sample of the cells. With -run, all cells run, with two drawn endings for each sender, and -seed
// repeats a draw. The long test tries all endings:
//
//	LONG_TESTS=1 go test -v ./internal/suites/contract
package contract
