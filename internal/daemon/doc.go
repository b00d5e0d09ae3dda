// Package daemon lets many programs share one processor. A Server accepts a
// connection from each program, checks what the program may do, and opens a handle
// for it. Programs are not trusted: one that breaks the protocol loses its connection
// and does not affect the others.
//
// Run is the whole daemon: processor, socket and Server, from start to stop.
//
// # How an event reaches a program
//
// Each client has a socket for requests and one for events, and a goroutine for each. So its
// requests are executed whether it reads its events or not:
//
//	request socket ── client.serve ──> Handle.McastGroups, Join, …
//	event socket  <── client.deliver ── Handle.Receive
//
// What happens to an event depends on how the program reads:
//
//   - It reads: an eventWriter turns the event into a record, and writes it to the socket. Long writes go
//     through shared memory.
//   - It reads slowly: the socket is full. The record waits in the queue of the eventSocket, and a
//     goroutine writes it when the program reads. If the program does not catch up within milliseconds, its user's relay
//     receives its events, until it has read all of them.
//   - It never reads: the same, but the queue grows. The daemon disconnects the program when the queue has
//     reached its limit, or when the clientMemory is used up.
//   - It reads slowly, and may make the cluster wait (client.hold): there is no queue. The eventWriter waits for the
//     program, events stay at the handle, and the senders of the cluster wait.
//
// # Parts
//
//	Run            daemon.go       starts and stops everything; listen_unix.go, keepsocket.go: the socket
//	Server         server.go       accepts clients, and disconnects them when it stops
//	               policy.go       which user may do what
//	               users.go        how many connections, clients and groups there may be, and of one user
//	               first.go        which programs must be there before the processor joins the cluster
//	client         client.go       one connection, from start to end
//	               handshake.go    accepts or refuses the client, and opens its handle and its event socket
//	               requests.go     executes its requests; services.go: who may send to replicas
//
//	client.deliver deliver.go      receives the events of the handle, and calls the eventWriter
//	               turns.go        how many clients are written to at the same time
//	eventWriter    eventwriter.go  writes events to one client, through its socket or shared memory
//	               records.go      converts events to records
//	eventSocket    eventsocket.go  writes without blocking, and queues what the socket does not accept
//	relay          relay.go        receives the events of all clients of one user that are behind
//	clientMemory   memory.go       has the queues of all clients, and disconnects a client when it is full
//	blockPool      blocks.go       gets memory from the system, and gives it back
//	               limits.go       limits and times of these parts
//
//	Control        control.go      the other side: a connection to a daemon, for operators
//	               admin.go        answers its queries and commands; keys.go: those for the cluster's keys
//	counters       counters.go     what operators see of the Server
//	               http.go         answers monitoring systems; metrics.go, visitors.go
//	               loglimit.go     how much programs may add to the log
package daemon
