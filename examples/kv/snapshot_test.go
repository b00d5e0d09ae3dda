package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestRestoreGivesTheStateOfTheSnapshot(t *testing.T) {
	testenv.OnRequest(t)
	random := rand.New(rand.NewPCG(1, 2))
	state, restored := &store{}, &store{}
	for now := range int64(30) {
		for range 300 {
			command := words(random)
			for i := 1; i < len(command); i++ {
				switch random.IntN(6) {
				case 0:
					command[i] = testenv.AwkwardString(random)
				case 1:
					command[i] = fmt.Sprint(random.Int64() >> random.IntN(64))
				}
			}
			state.Apply(at(now*1e8, encode(command...)))
		}
		var snapshot bytes.Buffer
		testenv.Must(t, state.Snapshot(&snapshot))
		testenv.Must(t, restored.Restore(&snapshot))
		if contents(state) != contents(restored) || state.Digest() != restored.Digest() {
			t.Fatalf("the state\n%s\nbecame\n%s", contents(state), contents(restored))
		}
	}
}
