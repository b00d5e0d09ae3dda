package evs

// hasNews is core.Queue.HasNews.
func (o *sendQueue) hasNews() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.queue.HasNews()
}

// InPortions is core.Queue.InPortions. It needs no lock, because only the loop's own steps change the result.
func (o *sendQueue) InPortions() bool { return o.queue.InPortions() }
