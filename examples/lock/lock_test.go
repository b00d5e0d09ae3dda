package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/evs/replica"
	"stampede/internal/testkit/testenv"
)

// Two replicas apply the same random commands. One of them is often restored from a snapshot of the other.
func TestReplicasAgree(t *testing.T) {
	for v := range format + 1 {
		t.Run(fmt.Sprint("format ", v), func(t *testing.T) { replicasAgree(t, v) })
	}
}

func replicasAgree(t *testing.T, format int) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	a, b := &locks{}, &locks{}
	now := int64(1_000_000)
	for i := range 20_000 {
		now += int64(r.IntN(3000)) - 1000 // the clocks of different hosts
		c := command{
			Format: format, Now: now, Action: []string{"acquire", "renew", "release", "nonsense"}[r.IntN(4)], Lock: fmt.Sprint(r.IntN(5000)),
			Holder: fmt.Sprint(r.IntN(3)), Token: a.Token - uint64(r.IntN(5)), TTL: 1 + int64(r.IntN(1_000_000)),
		}
		for lock, l := range a.Leases { // a replica has known this one for its whole time, or a later renewal is missing there
			if format > 0 {
				c.Ended = map[string]term{lock: {l.Token, l.Renewed - uint64(r.IntN(2))}}
			}
			break
		}
		text, _ := json.Marshal(c)
		if x, y := a.Apply(text), b.Apply(text); !bytes.Equal(x, y) {
			t.Fatalf("command %d, %s: the results are %s and %s", i, text, x, y)
		}
		if i%1000 != 0 {
			continue
		}
		var x, y bytes.Buffer
		a.Snapshot(&x)
		b.Snapshot(&y)
		if a.Digest() != b.Digest() {
			t.Fatalf("after command %d, %s, the checksums of the states differ", i, text)
		}
		if x.String() != y.String() {
			t.Fatalf("after command %d, %s, the states are\n%s\nand\n%s", i, text, x.String(), y.String())
		}
		if err := b.Restore(&x); err != nil || a.Digest() != b.Digest() {
			t.Fatal("the state is not restored: ", err)
		}
	}
}

// cluster is three replicas in memory.
type cluster struct {
	*evstest.Cluster
	t       *testing.T
	servers map[evs.ProcessorID]*server
	version int // the highest that replicas offer; the tokens of version 0 count from 1
}

func run(t *testing.T, f func(c *cluster)) {
	evstest.Run(t, func(t *testing.T, net *evstest.Cluster) {
		c := &cluster{Cluster: net, t: t, servers: map[evs.ProcessorID]*server{}}
		for id := evs.ProcessorID(1); id <= 3; id++ {
			c.start(id)
		}
		time.Sleep(time.Second)
		f(c)
	})
}

// start starts a replica, or starts it again after a crash.
func (c *cluster) start(id evs.ProcessorID) {
	s := &server{state: &locks{}, timeout: 5 * time.Second}
	o := replica.Options{Name: "lock", InMemory: true, Voters: []evs.ProcessorID{1, 2, 3}, MaxVersion: c.version}
	r, err := replica.Open(c.t.Context(), c.Handle(id), s.state, o)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { r.Close() })
	s.replica = r
	c.servers[id] = s
}

// post sends a request to one of the replicas.
func (c *cluster) post(id evs.ProcessorID, path, body string) (status int, r result) {
	w := httptest.NewRecorder()
	c.servers[id].handler().ServeHTTP(w, httptest.NewRequest("POST", path, strings.NewReader(body)))
	json.Unmarshal(w.Body.Bytes(), &r)
	return w.Code, r
}

// want sends a request and checks the status and the token in the reply.
func (c *cluster) want(status int, token uint64, id evs.ProcessorID, path, body string) {
	c.t.Helper()
	if got, r := c.post(id, path, body); got != status || r.Token != token {
		c.t.Errorf("%s %s at %d: status %d and token %d, want %d and %d", path, body, id, got, r.Token, status, token)
	}
}

// The service begins at version 0, whose tokens count from 1, and a voter that pauses keeps it there.
func TestNewServiceGivesNoTokenBeforeItsSwitch(t *testing.T) {
	for delay := time.Duration(0); delay < 3*time.Millisecond; delay += 200 * time.Microsecond {
		evstest.Run(t, func(t *testing.T, net *evstest.Cluster) {
			c := &cluster{Cluster: net, t: t, servers: map[evs.ProcessorID]*server{}, version: defaultVersion}
			c.Disturb(evstest.Faults{Delay: 200 * time.Microsecond})
			for id := evs.ProcessorID(1); id <= 3; id++ {
				c.Handle(id).Close()
			}
			time.Sleep(2 * time.Second)
			earlier := uint64(time.Now().Add(-time.Minute).UnixMicro())
			for id := evs.ProcessorID(1); id <= 3; id++ {
				c.start(id)
			}
			time.Sleep(delay)
			c.Pause(3*time.Second, 3)
			if status, r := c.post(2, "/locks/x/acquire", `{"holder": "a", "ttl_ms": 10000}`); status != http.StatusOK || r.Token <= earlier {
				t.Errorf("with a pause after %v: status %d and token %d", delay, status, r.Token)
			}
		})
	}
}

func TestStopSendsAWaitingClientElsewhere(t *testing.T) {
	run(t, func(c *cluster) {
		c.want(http.StatusOK, 1, 1, "/locks/x/acquire", `{"holder": "a", "ttl_ms": 60000}`)
		c.servers[1].stopping = make(chan struct{})
		time.AfterFunc(time.Second, func() { close(c.servers[1].stopping) })
		c.want(http.StatusServiceUnavailable, 0, 1, "/locks/x/acquire", `{"holder": "b", "ttl_ms": 1000, "wait_ms": 30000}`)
	})
}

// A stop can end a connection between pipelined requests, and the client then repeats all of them at another replica.
func TestRepeatedRequestsTakeNoLockFromAnotherHolder(t *testing.T) {
	run(t, func(c *cluster) {
		for id := range evs.ProcessorID(2) {
			c.want(http.StatusOK, 1, id+1, "/locks/x/acquire", `{"holder": "a", "ttl_ms": 60000}`)
			c.want(http.StatusOK, 1, id+1, "/locks/x/renew", `{"token": 1, "ttl_ms": 60000}`)
		}
		c.want(http.StatusOK, 0, 1, "/locks/x/release", `{"token": 1}`)
		c.want(http.StatusOK, 2, 3, "/locks/x/acquire", `{"holder": "b", "ttl_ms": 60000}`)
		c.want(http.StatusConflict, 0, 2, "/locks/x/release", `{"token": 1}`)
		c.want(http.StatusOK, 2, 3, "/locks/x/renew", `{"token": 2, "ttl_ms": 60000}`)
	})
}

// A lease outlives the replica that gave it, ends when its holder is silent, and is renewed at any replica.
func TestLease(t *testing.T) {
	run(t, func(c *cluster) {
		c.want(http.StatusOK, 1, 1, "/locks/x/acquire", `{"holder": "a", "ttl_ms": 10000}`)
		c.want(http.StatusOK, 1, 2, "/locks/x/acquire", `{"holder": "a", "ttl_ms": 10000}`) // the first answer was lost
		c.want(http.StatusConflict, 0, 2, "/locks/x/acquire", `{"holder": "b", "ttl_ms": 10000}`)
		c.Crash(1)
		time.Sleep(9 * time.Second)
		c.want(http.StatusOK, 1, 2, "/locks/x/renew", `{"token": 1, "ttl_ms": 10000}`)
		time.Sleep(9 * time.Second)
		c.want(http.StatusConflict, 0, 3, "/locks/x/acquire", `{"holder": "b", "ttl_ms": 10000}`)
		time.Sleep(1100 * time.Millisecond)
		c.want(http.StatusOK, 2, 3, "/locks/x/acquire", `{"holder": "b", "ttl_ms": 10000}`)
		c.want(http.StatusConflict, 0, 2, "/locks/x/renew", `{"token": 1, "ttl_ms": 10000}`)
		c.want(http.StatusConflict, 0, 2, "/locks/x/release", `{"token": 1}`)
		c.want(http.StatusOK, 0, 2, "/locks/x/release", `{"token": 2}`)
	})
}

// A replica that has just started neither ends a lease too early, nor gives one that others end too early.
func TestLeaseAfterRestart(t *testing.T) {
	run(t, func(c *cluster) {
		c.want(http.StatusOK, 1, 1, "/locks/x/acquire", `{"holder": "a", "ttl_ms": 1000}`)
		time.Sleep(time.Minute)
		c.Crash(1)
		c.start(1)
		time.Sleep(time.Second)
		c.want(http.StatusOK, 2, 1, "/locks/y/acquire", `{"holder": "a", "ttl_ms": 30000}`)
		c.want(http.StatusConflict, 0, 2, "/locks/y/acquire", `{"holder": "b", "ttl_ms": 30000}`)
		time.Sleep(20 * time.Second)
		c.Crash(2)
		c.start(2)
		time.Sleep(time.Second)
		c.want(http.StatusConflict, 0, 2, "/locks/y/acquire", `{"holder": "b", "ttl_ms": 30000, "wait_ms": 5000}`)
		time.Sleep(5 * time.Second)
		c.want(http.StatusOK, 3, 1, "/locks/y/acquire", `{"holder": "b", "ttl_ms": 30000}`) // 1 has seen all of the first lease
	})
}

// Each new history begins at version 0, and gets its first request at once.
func TestTokensGrowAcrossHistories(t *testing.T) {
	run(t, func(c *cluster) {
		c.version = defaultVersion
		var last uint64
		for history := range 3 {
			for _, s := range c.servers {
				s.replica.Close()
			}
			for id := evs.ProcessorID(1); id <= 3; id++ {
				c.start(id)
			}
			for i := range 5 {
				status, r := c.post(1, fmt.Sprintf("/locks/%d/acquire", i), `{"holder": "a", "ttl_ms": 10000}`)
				if status != http.StatusOK || r.Token <= last {
					t.Fatalf("history %d: status %d, and token %d after %d", history, status, r.Token, last)
				}
				last = r.Token
			}
		}
	})
}

// A lease that is over is removed, although nobody asks for the lock again.
func TestTidy(t *testing.T) {
	run(t, func(c *cluster) {
		c.want(http.StatusOK, 1, 1, "/locks/x/acquire", `{"holder": "a", "ttl_ms": 1000}`)
		c.want(http.StatusOK, 2, 1, "/locks/y/acquire", `{"holder": "a", "ttl_ms": 5000}`)
		time.Sleep(2 * time.Second)
		c.servers[2].tidy()
		c.servers[1].replica.Read(c.t.Context(), func() {
			if l := c.servers[1].state.Leases; l["x"] != nil || l["y"] == nil {
				t.Errorf("the state has %v", l)
			}
		})
	})
}

// Who waits has the lock as soon as it is released, or the lease ends.
func TestWait(t *testing.T) {
	run(t, func(c *cluster) {
		for _, way := range []struct {
			release string
			after   time.Duration
		}{{"/locks/x/release", 3 * time.Second}, {"", 10 * time.Second}} {
			_, a := c.post(1, "/locks/x/acquire", `{"holder": "a", "ttl_ms": 10000}`)
			begin := time.Now()
			if way.release != "" {
				time.AfterFunc(way.after, func() { c.post(2, way.release, fmt.Sprintf(`{"token": %d}`, a.Token)) })
			}
			status, b := c.post(3, "/locks/x/acquire", `{"holder": "b", "ttl_ms": 10000, "wait_ms": 60000}`)
			took := time.Since(begin)
			if status != http.StatusOK || b.Token <= a.Token || took < way.after || took > way.after+100*time.Millisecond {
				t.Errorf("%v: status %d, token %d after %d, after %v", way, status, b.Token, a.Token, took)
			}
			c.post(3, "/locks/x/release", fmt.Sprintf(`{"token": %d}`, b.Token))
		}
		c.post(1, "/locks/x/acquire", `{"holder": "a", "ttl_ms": 10000}`)
		begin := time.Now()
		if status, _ := c.post(3, "/locks/x/acquire", `{"holder": "b", "ttl_ms": 10000, "wait_ms": 2000}`); status != http.StatusConflict || time.Since(begin) < 2*time.Second {
			t.Errorf("waiting for 2 s: status %d after %v", status, time.Since(begin))
		}
	})
}

// The time of a lease goes on while one request follows the other.
func TestClock(t *testing.T) {
	testenv.OnRequest(t)
	run(t, func(c *cluster) {
		c.want(http.StatusOK, 1, 1, "/locks/x/acquire", `{"holder": "a", "ttl_ms": 500}`)
		for began := time.Now(); time.Since(began) < 550*time.Millisecond; {
			c.post(evs.ProcessorID(1+c.Rand.IntN(3)), "/locks/y/acquire", `{"holder": "a", "ttl_ms": 1000}`)
		}
		if status, r := c.post(2, "/locks/x/acquire", `{"holder": "b", "ttl_ms": 10000}`); status != http.StatusOK {
			t.Errorf("after 0.55 s, the lease lasts %d ms longer", r.TTL)
		}
	})
}

func TestMinority(t *testing.T) {
	run(t, func(c *cluster) {
		c.want(http.StatusOK, 1, 1, "/locks/x/acquire", `{"holder": "a", "ttl_ms": 10000}`)
		c.Partition(1)
		time.Sleep(time.Second)
		c.want(http.StatusServiceUnavailable, 0, 1, "/locks/x/renew", `{"token": 1, "ttl_ms": 10000}`)
		c.want(http.StatusOK, 2, 2, "/locks/x/acquire", `{"holder": "b", "ttl_ms": 10000, "wait_ms": 20000}`)
		c.Heal()
		time.Sleep(time.Second)
		c.want(http.StatusConflict, 0, 1, "/locks/x/renew", `{"token": 1, "ttl_ms": 10000}`)
	})
}

// A web page may not acquire locks, whatever a browser lets it send.
func TestOtherSite(t *testing.T) {
	s := &server{}
	q := httptest.NewRequest("POST", "/locks/x/acquire", strings.NewReader(`{"holder": "a", "ttl_ms": 1}`))
	q.Header.Set("Sec-Fetch-Site", "cross-site")
	w := httptest.NewRecorder()
	s.handler().ServeHTTP(w, q)
	if w.Code != http.StatusForbidden {
		t.Errorf("%d, %s", w.Code, w.Body)
	}
}

// A request has to arrive in time. Who waits for the reply has no deadline.
func TestDeadline(t *testing.T) {
	testenv.Real(t)
	web := httptest.NewUnstartedServer(complete(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		select {
		case <-q.Context().Done():
			t.Error("the request has ended while the client waits")
		case <-time.After(400 * time.Millisecond):
		}
	})))
	web.Config.ReadTimeout = 200 * time.Millisecond
	web.Start()
	defer web.Close()
	// If the header is late, too, the server closes without a reply. http.Post would then wait for the body for ever.
	slow, err := net.Dial("tcp", web.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer slow.Close()
	io.WriteString(slow, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{")
	if r, err := http.ReadResponse(bufio.NewReader(slow), nil); err == nil && r.StatusCode != http.StatusBadRequest {
		t.Errorf("a body that does not end: %v", r.Status)
	}
	for status := 0; status != http.StatusOK; { // on a busy machine, a short request may be late, too
		if r, err := http.Post(web.URL, "", strings.NewReader("{}")); err == nil {
			status = r.StatusCode
		}
	}
}

func TestBadRequests(t *testing.T) {
	s := &server{}
	for _, c := range []struct{ action, body, want string }{
		{"acquire", `{"ttl_ms": 1}`, "holder"},
		{"acquire", `{"holder": "a"}`, "ttl_ms"},
		{"acquire", `{"holder": "a", "ttl_ms": 1e9}`, "ttl_ms"},
		{"acquire", `{"holder": "a", "ttl_ms": 1, "wait_ms": -1}`, "wait_ms"},
		{"renew", `{"ttl_ms": 1}`, "token"},
		{"release", `{"token": "x"}`, "token"},
		{"release", ``, "EOF"},
		{"release", `{"holder": "` + strings.Repeat("x", 5000) + `"}`, "too large"},
	} {
		w := httptest.NewRecorder()
		s.handler().ServeHTTP(w, httptest.NewRequest("POST", "/locks/x/"+c.action, strings.NewReader(c.body)))
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s %.50s: %d %s", c.action, c.body, w.Code, w.Body)
		}
	}
	// JSON has no such name: the state would have the lock under another one, and who waits would ask without a pause.
	w := httptest.NewRecorder()
	s.handler().ServeHTTP(w, httptest.NewRequest("POST", "/locks/%ff/acquire", strings.NewReader(`{"holder": "a", "ttl_ms": 1}`)))
	if w.Code != http.StatusBadRequest {
		t.Errorf("a name that is not UTF-8: %d", w.Code)
	}
}
