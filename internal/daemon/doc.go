// Package daemon lets many programs share one processor. Run is the whole daemon, from start to stop. Its
// Server accepts a connection from each program, a client. Programs are not trusted: one that breaks the protocol
// loses its connection and does not affect the others.
//
// # The way of an event
//
//		processor's loop ──> router ──> queue of client 7 ──> ringTransport   ──> program
//		                            └─> queue of client 8 ──> socketTransport ──> program
//
//	 1. The loop gives each event to the router once, with the queues of all clients that get it. The messages of a
//	    datagram come as one run if they all go to the same groups, and otherwise one by one (router.go).
//	 2. The router encodes events for the same receivers as a section of a batch (router_section.go). A ring takes runs as
//	    they are, and short single messages are gathered into runs; for a socket, each message becomes a record. At the
//	    end of the pass, or earlier, the router passes the batch to the queues.
//	 3. An empty queue writes its sections straight to its transport, still on the loop (queue.go). The hello has chosen the
//	    transport for good (transport.go, eventsocket.go). Neither kind blocks.
//	 4. What the transport does not take, or the loop has no time to write, waits in the queue. It is stored once for
//	    all clients of a user (memory.go, blocks.go). A goroutine writes it when the program reads, and ends when the
//	    queue is empty. Until then, later events wait behind it.
//	 5. A client is disconnected when its queue reaches its limit, or when the memory for all queues is used up. But if
//	    it has asked for hold, a long queue makes its senders wait (queue.Backlog). So does that of a client
//	    of libcpg, for a limited time.
//
// # The way of a request
//
// The client's goroutine copies requests from the socket or the request ring, checks them, and calls the client's
// handle (client.go, requests.go). So requests are executed whether the program reads its events or not. A loop that
// spins takes plain messages from the rings itself (requestring.go). While a request waits for the cluster, another
// goroutine reads the next one (readahead.go).
//
// # Reasons
//
//   - A request is copied out of the ring before it is checked, or its program could change it after the check.
//   - The loop copies each event to all programs. With an ordinary handle for each, programs that do not read would occupy
//     the processor's memory, and stop the cluster.
//   - Even short events wait in one copy. A copy for each program saves CPU time, but then a few paused programs use up
//     client-memory.
//   - A program gets its own messages of a datagram as a sparse run. The whole datagram with a filter would show it the
//     messages of groups that it may not join, and multiply the bytes by the number of groups.
//   - The transport never changes, because that would require ordering records across socket and ring.
//
// # Other parts
//
//	daemon.go      starts and stops everything; listen_unix.go, keepsocket.go: the socket
//	stop.go        leaves the cluster without dropping messages in silence
//	client_end.go  ends a connection; client_state.go: the states on the way
//	embedded.go    serves the processor of another program at an admin socket
//	server.go      accepts clients, and disconnects them when it stops
//	handshake.go   accepts or refuses a client, and opens its parts; attach.go: an event socket without a descriptor
//	policy.go      which user may do what; users.go: how much a user may have
//	services.go    who may send to replicas; services_protected.go: who may use the groups of services
//	admission.go   which programs must be there before the processor joins the cluster
//	limits.go      sizes and times on the way of an event; records.go converts events to records
//	admin.go       answers queries and commands; keys.go: those for the keys; control.go: the operator's side
//	reload.go      applies new settings; stall.go withholds answers while the processor is stalled
//	restart.go     which changes need a stop of all hosts
//	corosync.go    the clients of Corosync's libraries; only with a corosync.conf
//	               corosync_send.go: requests that wait for a roll call; corosync_doubt.go: events after a lost merge
//	counters.go    what operators see; http.go, metrics.go, visitors.go: for monitoring; loglimit.go limits the log
package daemon
