package chaos

import (
	"testing"
	"time"
)

func TestFalseClaims(t *testing.T) {
	began := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC).UnixNano()
	const (
		before    = "time=2026-01-02T03:04:04.000Z level=WARN "
		after     = "time=2026-01-02T03:04:06.000Z level=WARN "
		multicast = `msg=problem processor=2 what="what it sends to this processor alone arrives, but its multicast does not."`
		deaf      = `msg="processors are missing" status="2 of 3; processor 2: it does not hear this processor"`
	)
	for _, c := range []struct {
		fault Fault
		log   string
		wrong int
	}{
		{Fault{Kind: Multicast, Hosts: []int{2}}, after + multicast, 0},
		{Fault{Kind: Multicast, Hosts: []int{2}}, before + multicast, 1},
		{Fault{Kind: Multicast, Hosts: []int{3}}, after + multicast, 1},
		{Fault{Kind: Loss, Hosts: []int{1, 2}}, after + multicast, 1},
		{Fault{Kind: Loss, Hosts: []int{1}}, after + `what="its datagrams of 1472 bytes do not arrive here, those of 508 bytes do"`, 1},
		{Fault{Kind: Link, Hosts: []int{1}}, after + `what="Only a host with the key can cause this"`, 1},
		{Fault{Kind: Link, Hosts: []int{1}}, after + deaf, 0},
		{Fault{Kind: Kill, Hosts: []int{2}}, after + deaf, 1},
		{Fault{Kind: Kill, Hosts: []int{2}}, after + deaf + "\n" + after + `what="this processor stood still for 900 ms"`, 0},
		{Fault{Kind: Kill, Hosts: []int{2}}, after + `processor=2 what="was silent for 301 ms"`, 0},
		{Fault{Kind: Down, Hosts: []int{1}}, after + `msg="no other host can reach this processor: eth0 is down"`, 0},
		{Fault{Kind: Down, Hosts: []int{2}}, after + `msg="no other host can reach this processor: eth0 is down"`, 1},
	} {
		claims := claimsIn(1, c.log)
		if wrong := falseClaims(claims, []Done{{Fault: c.fault, Began: began}}, &Options{Hosts: 3}); len(claims) == 0 || len(wrong) != c.wrong {
			t.Errorf("%v, then %s: %d of %d claims are false, want %d", &c.fault, c.log, len(wrong), len(claims), c.wrong)
		}
	}
}
