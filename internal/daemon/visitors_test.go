package daemon

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"stampede/internal/testkit/testenv"
)

// Connections without a request, or between two requests, do not keep others out. One that waits for its answer stays.
func TestVisitors(t *testing.T) {
	testenv.Real(t)
	began, end := make(chan struct{}), make(chan struct{})
	web := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if q.URL.Path == "/long" {
			close(began)
			<-end
		}
		io.WriteString(w, "ok")
	}))
	v := &visitors{most: 4}
	web.Config.ConnState = v.changed
	web.Start()
	defer web.Close()
	long := make(chan error)
	go func() {
		r, err := http.Get(web.URL + "/long")
		if err == nil {
			r.Body.Close()
		}
		long <- err
	}()
	<-began
	for i := range 20 {
		c, err := net.Dial("tcp", web.Listener.Addr().String())
		must(t, err)
		defer c.Close()
		if i%2 == 0 {
			continue
		}
		io.WriteString(c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
		if _, err := c.Read(make([]byte, 1000)); err != nil {
			t.Errorf("connection %d gets no answer: %v", i, err)
		}
		eventually(t, "only one request in progress", func() bool { // the server reports the end of one after its answer
			v.mu.Lock()
			defer v.mu.Unlock()
			return v.all-len(v.idle) == 1
		})
	}
	close(end)
	if err := <-long; err != nil {
		t.Errorf("the request that was answered meanwhile: %v", err)
	}
}
