// Package interfaces measures the interfaces that stampede bench does not cover: Python, Node.js, the commands send
// and recv, and the example kv. It needs root. This measures one of them at one size:
//
//	go test ./bench/internal/interfaces -run - -bench 'Daemon/node/^1350$' -benchtime 1x
//
// Three hosts run in a lab, as with stampede bench --lab --cut --rejoin. Each message carries its number, and a run
// fails unless all arrive in order, or get the right answers.
package interfaces
