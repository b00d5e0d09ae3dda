package client

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"stampede/internal/replication/port"
)

const ms = time.Millisecond

// script is a network in which the name of an address says how its replica behaves. Several behaviours, separated by
// dashes, are those of the IP addresses of that name. Separated by underscores, they take turns as behind a balancer.
type script struct {
	began time.Time

	mu            sync.Mutex
	behaviours    map[string][]string // maps an endpoint to how it treats connections
	turns         map[string]int
	dials         []time.Duration
	open, maxOpen int
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (s *script) lookup(ctx context.Context, name string) (ips []net.IPAddr, err error) {
	if err := sleep(ctx, map[string]time.Duration{"slowname": 5 * time.Second, "noname": time.Hour}[name]); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, behaviour := range strings.Split(name, "-") {
		ip := net.IP{name[0], name[1], name[len(name)-1], byte(i)}
		if behaviour == "frozen6" || behaviour == "down6" {
			ip = slices.Repeat(ip, 4)
		}
		s.behaviours[net.JoinHostPort(ip.String(), "1")] = strings.Split(behaviour, "_")
		ips = append(ips, net.IPAddr{IP: ip})
	}
	return ips, nil
}

func (s *script) dial(_ context.Context, _, endpoint string) (net.Conn, error) {
	time.Sleep(time.Nanosecond) // lets cancelled attempts end first
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dials = append(s.dials, time.Since(s.began))
	behaviour := s.behaviours[endpoint][s.turns[endpoint]%len(s.behaviours[endpoint])]
	s.turns[endpoint]++
	answer := (&port.Welcome{Last: port.TakesBatches}).Append(nil)
	var delay time.Duration
	switch {
	case strings.HasPrefix(behaviour, "down"):
		return nil, errors.New("connection refused")
	case behaviour == "badcert":
		return nil, &tls.CertificateVerificationError{Err: errors.New("expired")}
	case strings.HasPrefix(behaviour, "frozen"):
		delay = time.Hour
	case behaviour == "slow":
		delay = 3 * time.Second
	case behaviour == "distant":
		delay = time.Second
	case behaviour == "slowdenial":
		delay = time.Second
		answer = (&port.Error{Code: port.Denied}).Append(nil)
	case behaviour == "busy", behaviour == "returns" && time.Since(s.began) < 20*time.Second:
		answer = (&port.Error{Code: port.Unavailable}).Append(nil)
	}
	s.open++
	s.maxOpen = max(s.maxOpen, s.open)
	near, far := net.Pipe()
	go func() {
		if behaviour == "held" && !isLastResort(far) {
			answer = (&port.Error{Code: port.Unavailable}).Append(nil)
		}
		defer time.AfterFunc(delay, func() { far.Write(answer) }).Stop()
		io.Copy(io.Discard, far)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.open--
	}()
	return near, nil
}

// isLastResort reads a hello, and reports whether its client has found no better replica.
func isLastResort(c net.Conn) bool {
	f, err := (&port.Reader{In: c}).Read(port.MaxHello)
	if err != nil {
		return false
	}
	h, _ := f.Hello()
	return h.IsLastResort()
}

func newScript(names string, o Options) (*script, *dialer) {
	s := &script{began: time.Now(), behaviours: map[string][]string{}, turns: map[string]int{}}
	for name := range strings.FieldsSeq(names) {
		o.Addresses = append(o.Addresses, name+":1")
	}
	d, _ := newDialer(o)
	d.lookupHost = s.lookup
	d.dialTCP = s.dial
	return s, d
}

// searchFor searches for up to a minute, and returns how long it took.
func searchFor(d *dialer) (time.Duration, error) {
	defer d.running.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	began := time.Now()
	_, err := d.connect(ctx, port.Hello{Purpose: port.Commands})
	return time.Since(began).Round(ms), err
}

func TestSearchEndsInTime(t *testing.T) {
	never := context.DeadlineExceeded
	for _, x := range []struct {
		names                 string
		worked                bool
		timeout, after, slack time.Duration
		err                   error
		text                  string
	}{
		{names: "down busy good"},
		{names: "frozen slow frozen2", after: 3300 * ms},
		{names: strings.Repeat("frozen ", 8) + "good", after: 2400 * ms},
		{names: "frozen frozen2 returns", after: 20_000 * ms, slack: 1400 * ms},
		{names: "frozen-busy-good", after: 300 * ms},
		{names: "frozen6-frozen good", after: 300 * ms},
		{names: "frozen6-frozen6-good", timeout: 9000 * ms, after: 300 * ms},
		{names: "noname good", after: 300 * ms},
		{names: "slowname", after: 5000 * ms},
		{names: "noname", after: time.Minute, err: never, text: "noname:1: the lookup"},
		{names: "held held good"},
		{names: "held", after: 1000 * ms, slack: 60 * ms},
		{names: "held_down", after: 1000 * ms, slack: 120 * ms},
		{names: "held_held_held_held_good", after: 80 * ms},
		{names: "held distant", after: 1000 * ms},
		{names: "frozen held", after: 1300 * ms, slack: 400 * ms},
		{names: "held frozen good", timeout: 9000 * ms, after: 9000 * ms},
		{names: "frozen_good", after: 300 * ms},
		{names: "badcert_badcert_good", worked: true, after: 40 * ms},
		{names: "distant badcert", after: 1000 * ms},
		{names: "frozen badcert", after: 2000 * ms, slack: 600 * ms, err: ErrInvalid},
		{names: "frozen badcert badcert", after: 300 * ms, err: ErrInvalid},
		{names: "badcert_good", err: ErrInvalid},
		{names: "slowdenial", after: 1000 * ms, slack: 400 * ms, err: ErrDenied},
		{names: "slowdenial", worked: true, after: 11_000 * ms, slack: 1500 * ms, err: ErrDenied},
		{names: "down6-badcert badcert down", worked: true, after: 10_000 * ms, slack: 800 * ms, err: ErrInvalid, text: "expired"},
		{names: "badcert-down-down", worked: true, after: time.Minute, err: never},
		{names: "badcert_badcert_busy", worked: true, after: time.Minute, err: never},
	} {
		t.Run(x.names, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, d := newScript(x.names, Options{Timeout: x.timeout})
				d.welcomed = x.worked
				took, err := searchFor(d)
				if took < x.after || took > x.after+x.slack || !errors.Is(err, x.err) || err != nil && !strings.Contains(err.Error(), x.text) {
					t.Errorf("after %v: %v; want %+v", took, err, x)
				}
				synctest.Wait()
				if s.maxOpen > maxAttempts || s.open > 0 {
					t.Errorf("%d connections were open at a time, and %d still are", s.maxOpen, s.open)
				}
			})
		})
	}
}

func TestPausesAreShortDuringAFailoverAndThenGrow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, d := newScript("busy", Options{})
		searchFor(d)
		late := map[time.Duration]bool{}
		for i, at := range s.dials[1:] {
			gap := (at - s.dials[i]).Round(ms)
			if gap < 20*ms || gap > 800*ms || at < 500*ms && gap > 20*ms || at > 4000*ms && gap < 400*ms {
				t.Errorf("a pause of %v at %v", gap, at)
			}
			if at > 4000*ms {
				late[gap] = true
			}
		}
		if len(late) < 10 {
			t.Errorf("the long pauses lack jitter: %v", late)
		}
	})
}

func TestPatienceBeginsAnewOnlyAfterAWelcomeOrAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, d := newScript("good", Options{})
		check := func(when string, patient bool) {
			d.Addresses = []string{"badcert:1"}
			if took, err := searchFor(d); !errors.Is(err, ErrInvalid) || (took >= refusalPatience) != patient {
				t.Errorf("%s, a search takes %v: %v", when, took, err)
			}
		}
		for range 2 {
			d.Addresses = []string{"good:1"}
			searchFor(d)
			check("after a welcome", true)
			check("after a refusal", false)
		}
		time.Sleep(time.Minute)
		check("after a pause", true)
	})
}

func TestFailedAddressOfANameIsTriedLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, d := newScript("good_frozen-good", Options{})
		searchFor(d)
		time.Sleep(time.Second)
		if took, err := searchFor(d); took > 0 || err != nil {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

// Right after a crash, the other replicas are unavailable for a moment.
func TestBrieflyUnavailableReplicasGetASecondTryAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, d := newScript("good_frozen busy_good busy", Options{})
		searchFor(d)
		time.Sleep(time.Second)
		if took, err := searchFor(d); took > 0 || err != nil {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

func TestHandshakeHasTheNameInsteadOfItsAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, d := newScript("service", Options{TLS: new(tls.Config)})
		names := make(chan string, 1000)
		d.dialTCP = func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			go tls.Server(far, &tls.Config{GetCertificate: func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
				names <- h.ServerName
				return nil, nil
			}}).Handshake()
			return near, nil
		}
		searchFor(d)
		if name := <-names; name != "service" {
			t.Errorf("the client asks for a certificate of %q", name)
		}
	})
}

func TestWaitingHandshakesAreSeldomRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, d := newScript("frozen frozen2 frozen3", Options{TLS: new(tls.Config)})
		searchFor(d)
		early, _ := slices.BinarySearch(s.dials, 5*time.Second)
		if early > 7 || s.dials[2].Round(ms) != 600*ms || len(s.dials) < 90 { // after 6 s, it is an outage
			t.Errorf("the client connects at %v", s.dials)
		}
	})
}

// starvedConn has bytes, but its first read gets no CPU time before the deadline.
type starvedConn struct {
	net.Conn
	once sync.Once
}

func (c *starvedConn) Read(b []byte) (int, error) {
	c.once.Do(func() { time.Sleep(400 * ms) })
	return c.Conn.Read(b)
}

func TestClientsOwnDelayIsNotSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		go far.Write([]byte{1})
		c := &conn{Conn: &starvedConn{Conn: near}, timeout: 300 * ms}
		began := time.Now()
		if b, err := io.ReadAll(c); len(b) != 1 || !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) != 700*ms {
			t.Errorf("%d bytes in %v: %v", len(b), time.Since(began), err)
		}
	})
}

func TestSlowLookupFallsBackToTheLastAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, d := newScript("good-good", Options{})
		searchFor(d)
		d.lookupHost = func(ctx context.Context, _ string) ([]net.IPAddr, error) { return s.lookup(ctx, "slowname") }
		if took, err := searchFor(d); err != nil || took > 400*ms {
			t.Errorf("after %v: %v", took, err)
		}
	})
}
