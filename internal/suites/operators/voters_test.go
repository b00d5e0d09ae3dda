package operators

import (
	"slices"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/internal/friend"
	"stampede/internal/testkit/testenv"
)

// changeNetwork may cut some hosts off, or heal the network.
func (s *site) changeNetwork() {
	switch s.c.Rand.IntN(3) {
	case 0:
		s.cut(s.some(1 + s.c.Rand.IntN(max(len(s.running)/2, 1)))...)
	case 1:
		s.say("heal")
		s.isCut = false
		s.c.Heal()
	}
}

// wantOneQuorum checks that at most one configuration is quorate once the cluster has settled. With a whole network, all hosts
// must be in it.
func (s *site) wantOneQuorum() {
	s.t.Helper()
	time.Sleep(2 * time.Second)
	quorate := map[evs.ConfigID]bool{}
	for i, p := range s.running {
		e := p.Configuration()
		if q, err := p.Quorum(); err != nil || q.Quorate != e.Quorate || !e.Quorate && !s.isCut {
			s.t.Fatalf("host %d has the event %+v and the quorum %+v (%v)", i, e, q, err)
		}
		if e.Quorate {
			quorate[e.ID] = true
		}
	}
	if len(quorate) > 1 {
		s.t.Fatalf("these configurations are quorate together: %v", quorate)
	}
}

// setExpected gives the running hosts a new setting, in a random order.
func (s *site) setExpected() {
	for _, i := range s.some(len(s.running)) {
		s.say("%d expects %v", i, s.expect)
		testenv.Must(s.t, s.running[i].SetExpected(s.expect))
		s.changeNetwork()
		s.wantOneQuorum()
	}
}

// fleets are the ways in which hosts come and go. Each begins with the hosts 1 to 3.
var fleets = map[string]func(*site){
	"visitors come and go": func(s *site) {
		for next := id(4); next < 10; next++ {
			s.changeNetwork()
			s.start(next)
			s.wantOneQuorum()
			if i := s.some(1)[0]; i > 3 && s.c.Rand.IntN(2) == 0 {
				s.stop(i)
			} else if i > 3 {
				s.crash(i)
			}
			s.wantOneQuorum()
		}
	},
	"machines fail, and their ids are used again": func(s *site) {
		for id := range id(s.c.Rand.IntN(4)) {
			s.start(4 + id)
		}
		for range 5 {
			s.changeNetwork()
			s.wantOneQuorum()
			gone := s.some(1 + s.c.Rand.IntN(2))
			s.crash(gone...)
			time.Sleep(time.Second)
			s.start(gone...)
			s.wantOneQuorum()
		}
	},
	"the number grows by one at a time": func(s *site) {
		for range 2 {
			s.expect.Count++
			s.start(id(s.expect.Count))
			s.setExpected()
		}
	},
	"the number becomes a list, which changes by one id at a time": func(s *site) {
		list := []id{1, 2, 3}
		for next := id(4); next < 7; next++ {
			if len(list) == 3 || s.c.Rand.IntN(2) == 0 {
				list = append(slices.Clone(list), next)
				s.expect = evs.Expected{IDs: list}
				s.start(next)
			} else {
				gone := s.some(1)[0]
				s.stop(gone)
				list = slices.DeleteFunc(slices.Clone(list), func(i id) bool { return i == gone })
				s.expect = evs.Expected{IDs: list}
			}
			s.setExpected()
		}
	},
}

func TestOnlyOneSideIsQuorateAsHostsComeAndGo(t *testing.T) {
	testenv.NotShort(t)
	for name, fleet := range fleets {
		t.Run(name, func(t *testing.T) {
			for range *worlds {
				withSite(t, 3, fleet)
			}
		})
	}
}

func TestReplacementWithANewIDHasNoVoteAndSaysSo(t *testing.T) {
	withSite(t, 3, func(s *site) {
		s.start(4)
		s.cut(3, 4)
		s.wantOneQuorum()
		for i, p := range s.running {
			why := friend.Of(p).WhyNoVote()
			if quorate := p.Configuration().Quorate; quorate != (i <= 2) || strings.Contains(why, "ids 1 to 3") != (i == 4) {
				s.t.Errorf("host %d: quorate is %t, and it says %q", i, quorate, why)
			}
		}
	})
}
