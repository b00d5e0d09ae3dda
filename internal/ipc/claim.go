package ipc

// ClaimQuery begins the query with which a replica asks to be the only one of its service on the processor. The name
// of the service follows. The answer is null if the claim is granted, and otherwise a Holder.
const ClaimQuery = "claim "

// Holder is the program that runs the replica of a service on a processor.
type Holder struct {
	PID  int    `json:"pid"`
	Name string `json:"name"`
}
