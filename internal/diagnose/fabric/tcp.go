package fabric

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"
)

// MaxStreams is the largest number of TCP streams between two hosts.
const MaxStreams = 128

// streams are TCP connections that send to one host as fast as they can.
//
// Each begins with the number of the run. The receiver counts the bytes that follow for streamTime,
// and answers with their number.
type streams struct {
	To    netip.AddrPort
	Count int
}

// streamTime is the time for which a stream is measured.
const streamTime = 250 * time.Millisecond

const (
	dialTimeout   = 1500 * time.Millisecond // timeout for connecting; allows for one lost SYN, which is retransmitted after a second
	streamTimeout = 5 * time.Second
	streamBuffer  = 256 << 10
)

// send returns the number of streams as Sent, those that worked as Received, and their rate.
func (s *streams) send(ctx context.Context, from netip.Addr, run uint64) Link {
	dialer := net.Dialer{Timeout: dialTimeout, LocalAddr: &net.TCPAddr{IP: from.AsSlice()}}
	var all []*net.TCPConn
	for range s.Count {
		c, err := dialer.DialContext(ctx, "tcp", s.To.String())
		if err != nil {
			break
		}
		defer c.Close()
		all = append(all, c.(*net.TCPConn))
	}
	for _, c := range all { // all clocks start before the first stream fills the queues
		c.SetLinger(0) // what is not sent at the end is dropped
		c.SetDeadline(time.Now().Add(streamTimeout))
		binary.Write(c, binary.LittleEndian, run) // after an error no answer comes
	}
	var mu sync.Mutex // guards the measurement to which the goroutines of all streams add
	l, zeros := Link{Sent: s.Count}, make([]byte, streamBuffer)
	var each sync.WaitGroup
	for _, c := range all {
		each.Go(func() {
			for err := error(nil); err == nil; {
				_, err = c.Write(zeros)
			}
		})
		each.Go(func() {
			defer c.Close()
			var bytes uint64
			if binary.Read(c, binary.LittleEndian, &bytes) == nil {
				mu.Lock()
				defer mu.Unlock()
				l.Received++
				l.Rate += 8 * float64(bytes) / streamTime.Seconds()
			}
		})
	}
	each.Wait()
	return l
}

// receiveStreams serves streams until ctx ends, and closes l.
func receiveStreams(ctx context.Context, l net.Listener, run uint64) {
	context.AfterFunc(ctx, func() { l.Close() })
	room := make(chan struct{}, 2*MaxStreams)
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		select {
		case room <- struct{}{}:
			go func() {
				receiveStream(c, run)
				c.Close()
				<-room
			}()
		default:
			c.Close()
		}
	}
}

func receiveStream(c net.Conn, run uint64) {
	c.SetDeadline(time.Now().Add(streamTimeout))
	var theirs, bytes uint64
	if binary.Read(c, binary.LittleEndian, &theirs) != nil || theirs != run {
		return
	}
	c.SetReadDeadline(time.Now().Add(streamTime))
	buffer := make([]byte, streamBuffer)
	for n, err := 0, error(nil); err == nil; bytes += uint64(n) {
		n, err = c.Read(buffer)
	}
	binary.Write(c, binary.LittleEndian, bytes)
	c.SetReadDeadline(time.Now().Add(streamTimeout))
	io.Copy(io.Discard, c) // until the sender has the answer: closing earlier would reset the connection
}
