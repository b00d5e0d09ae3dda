package evs

// Shortcuts returns the number of events that Events has taken by its shortcut.
func (h *Handle) Shortcuts() uint64 { return h.shortcuts.Load() }
