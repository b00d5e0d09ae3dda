// Package slowreader decides what becomes of the messages that a program has not read, and of its calls that wait because
// of them. It knows only the facts that it is given. Package evs measures these in a check of all backlogs every
// 10 ms, and acts on the decisions; evs/local_backlog.go tells the whole story.
//
//	reader.go  follows a reader from check to check, and names its states
//	copy.go    says whether a check copies a backlog out of the transport's memory
//	call.go    says when a waiting call is stuck, because it waits for its own program
//	relief.go  says whether the backlog of a stuck call may grow, and for how long
//	stuck.go   applies call.go and relief.go to each waiting call, for the send queue
package slowreader
