package evs

// hasNews is core.Queue.HasNews.
func (o *sendQueue) hasNews() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.queue.HasNews()
}
