package evs_test

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

func secret(n int) []byte { return bytes.Repeat([]byte{byte(n)}, 16) }

func setSecret(t *testing.T, n int, ps ...*evs.Processor) (id string) {
	t.Helper()
	for _, p := range ps {
		var err error
		id, err = p.SetSecret(secret(n))
		must(t, err)
	}
	return id
}

func TestSecretChangesWhenAllMembersHaveIt(t *testing.T) {
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		ps := startThree(t, c, secret(0))
		before, old := ps[0].Configuration().ID, ps[0].Stats().Key
		_, err := ps[0].SetSecret([]byte("short"))
		mustFail(t, err, "at least 16")
		next := setSecret(t, 1, ps[:2]...)
		time.Sleep(time.Minute)
		if key := ps[0].Stats().Key; key != old || next == old {
			t.Errorf("the key is %s, although a member has only %s", key, old)
		}
		setSecret(t, 1, ps[2])
		time.Sleep(time.Second)
		keysAre(t, ps, next)
		setSecret(t, 0, ps...) // an operator may go back
		time.Sleep(time.Second)
		keysAre(t, ps, old)
		if now := ps[0].Configuration(); now.ID != before {
			t.Errorf("the configuration has changed: %+v", now)
		}
	})
}

func TestProcessorThatMissedASecretReturnsWithIt(t *testing.T) {
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		ps := startThree(t, c, secret(0))
		c.Partition(3)
		setSecret(t, 1, ps[:2]...)
		time.Sleep(2 * time.Second)
		c.Heal()
		for _, want := range []int{2, 3} {
			time.Sleep(3 * time.Second)
			if now := ps[0].Configuration(); len(now.Members) != want {
				t.Errorf("got %+v, want %d members", now, want)
			}
			setSecret(t, 1, ps[2])
		}
	})
}

// Secrets change again before the last change is complete.
func TestLastSecretWins(t *testing.T) {
	testenv.OnRequest(t)
	simulate(t, func(t *testing.T, c *evstest.Cluster) {
		ps, random := startThree(t, c, secret(0)), rand.New(rand.NewPCG(1, 2))
		for n := 1; n <= fewer(60, 12); n++ {
			var id string
			for _, i := range random.Perm(3) {
				id = setSecret(t, n, ps[i])
				time.Sleep(time.Duration(random.IntN(100)) * time.Millisecond)
			}
			if n%3 == 0 {
				time.Sleep(3 * time.Second)
				keysAre(t, ps, id)
				if now := ps[0].Configuration(); len(now.Members) != 3 {
					t.Fatalf("after secret %d: %+v", n, now)
				}
			}
		}
	})
}
