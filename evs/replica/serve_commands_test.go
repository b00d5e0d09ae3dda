package replica

import (
	"io"
	"net"
	"testing"

	"stampede/internal/replication"
)

// writeNow can send result 2 between the moments at which writeResults takes result 1 and notes it. The client may
// acknowledge result 2 from then on.
func TestLateWriterKeepsTheNumberOfTheLastResult(t *testing.T) {
	conn, client := net.Pipe()
	defer conn.Close()
	go io.Copy(io.Discard, client)
	r := &Replica{driver: driver{failed: ErrClosed}} // ends writeResults when no result is left
	r.driver.callers.init(1<<20, false, func() int { return 0 })
	s := &commandStream{
		connection: &connection{r: r, conn: conn, ctx: t.Context(), writing: make(chan struct{}, 1)},
		pipeline:   r.driver.newPipeline(replication.SessionKey{}, 0),
	}
	b := s.pipeline.begin(1, 0)
	b.Data.done = true
	b.Data.results = [][]byte{nil}
	s.pipeline.submitted = s.pipeline.lane.Clear()
	s.noteAnswered(2)
	if err := s.writeResults(); err != ErrClosed || s.pipeline.delivered != 1 {
		t.Fatalf("%d results were taken: %v", s.pipeline.delivered, err)
	}
	if got := s.answered.Load(); got != 2 {
		t.Errorf("the last result has the number %d, want 2", got)
	}
}
