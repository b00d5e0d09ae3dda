package backoff_test

import (
	"fmt"
	"time"

	"stampede/internal/backoff"
)

func ExampleGrow() {
	var pause time.Duration
	for range 5 {
		pause = backoff.Grow(pause, 2, time.Second, 5*time.Second)
		fmt.Print(pause, " ")
	}
	// Output: 1s 2s 4s 5s 5s
}
