// Package evshook gives package evs/replica what it needs of package evs beyond the public API.
package evshook

// ReceiveInParts turns on HandleOptions.InParts for an *evs.Handle that is open already. Package evs sets it.
var ReceiveInParts func(handle any)
