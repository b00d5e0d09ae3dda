package evs_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/evstest"
	"stampede/internal/testkit/testenv"
)

func TestGoexitInServeEndsTheProcessor(t *testing.T) {
	evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
		h, other := c.Handle(1), c.Handle(1)
		err := h.Serve(t.Context(), func([]evs.Event) error {
			runtime.Goexit()
			return nil
		})
		if !errors.Is(err, evs.ErrClosed) || !strings.Contains(err.Error(), "t.Fatal") {
			t.Errorf("Serve: %v, want ErrClosed with the cause", err)
		}
		if err := other.Flush(t.Context()); !errors.Is(err, evs.ErrClosed) {
			t.Errorf("Flush of another handle: %v, want ErrClosed", err)
		}
	})
}

// slowError delays the printing of a panic, so that a program that can exit first does so.
type slowError struct{}

func (slowError) Error() string {
	time.Sleep(50 * time.Millisecond)
	return "the program's own bug"
}

func TestPanicInServeIsPrinted(t *testing.T) {
	const inChild = "EVS_TEST_PANIC_IN_SERVE"
	if os.Getenv(inChild) != "" {
		evstest.Run(t, func(t *testing.T, c *evstest.Cluster) {
			c.Handle(1).Serve(context.Background(), func([]evs.Event) error { panic(slowError{}) })
			os.Exit(0)
		})
	}
	testenv.Real(t)
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=1m")
	child.Env = append(os.Environ(), inChild+"=1")
	if out, err := child.CombinedOutput(); err == nil || !strings.Contains(string(out), "panic: the program's own bug") {
		t.Errorf("the program ended with %v, and printed:\n%s", err, out)
	}
}
