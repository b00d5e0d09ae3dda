package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"stampede/internal/replication/port"
)

func TestPortBackupWaitsOnlyForAReplicaThatAnswers(t *testing.T) {
	// answerAfter plays a replica that accepts the request, and sends only heartbeats for some time.
	answerAfter := func(delay time.Duration, frames []byte) func(net.Conn) {
		return func(c net.Conn) {
			_, err := c.Write(new(port.Welcome).Append(nil))
			for began := time.Now(); err == nil && time.Since(began) < delay; time.Sleep(time.Second) {
				_, err = c.Write(port.AppendHeartbeat(nil, 0, 0))
			}
			c.Write(frames)
		}
	}
	backup := port.AppendData(port.AppendData(nil, []byte("data")), nil)
	// closeAfter plays a replica that closes the connection without a reason.
	closeAfter := func(bytes int) func(net.Conn) {
		return func(c net.Conn) {
			answerAfter(0, backup[:bytes])(c)
			c.Close()
		}
	}
	firstFrame := len(port.AppendData(nil, []byte("data")))
	failure := (&port.Error{Code: port.Unavailable, Text: "the disk hangs"}).Append(nil)
	const afterRetries = `within 1\ds` // The client pauses for random times, and the help promises 20 s.
	for name, c := range map[string]struct {
		serve func(net.Conn)
		says  string // a regular expression
	}{
		"slow":               {serve: answerAfter(9*time.Minute, backup), says: "<nil>"},
		"wrong address":      {says: afterRetries},
		"silent":             {serve: func(net.Conn) {}, says: afterRetries},
		"silent later":       {serve: answerAfter(time.Minute, nil), says: "within 1m5s"},
		"only heartbeats":    {serve: answerAfter(time.Hour, backup), says: "within 10m0s"},
		"ends after a frame": {serve: closeAfter(firstFrame), says: "the output has paused"},
		"ends in a frame":    {serve: closeAfter(firstFrame + 1), says: "the output has paused"},
		"reports a failure":  {serve: answerAfter(time.Minute, failure), says: "the disk hangs"},
	} {
		synctest.Test(t, func(t *testing.T) {
			dial := func(context.Context, string, string) (net.Conn, error) {
				if c.serve == nil {
					return nil, errors.New("connection refused")
				}
				near, far := net.Pipe()
				go io.Copy(io.Discard, far)
				go c.serve(far)
				return near, nil
			}
			if err := backUpPort(t.Context(), io.Discard, "replica:1", nil, dial); !regexp.MustCompile(c.says).MatchString(fmt.Sprint(err)) {
				t.Errorf("%s: %v", name, err)
			}
			time.Sleep(time.Minute) // for the replica to notice the end
		})
	}
}
