package netif

import "errors"

// ErrWrongInterface ends a processor whose socket is on an interface that does not lead to its peers. A new processor
// with the same settings chooses the right one.
var ErrWrongInterface = errors.New("wrong interface")
