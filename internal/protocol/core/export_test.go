package core

const MaxStrangers = maxStrangers

var NewTestQueue = newQueue

// Sources returns the number of sources of refused datagrams that are remembered.
func (c *Core) Sources() int { return len(c.refusals.sources) }
