package main

import (
	"os"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }

func TestAllRequestsAreAnswered(t *testing.T) {
	testenv.Real(t)
	peers = testenv.FreePorts(t, "127.0.0.1", 2)
	answered := make(chan error, 1)
	go func() { answered <- run(1, requests, answer) }()
	testenv.Must(t, run(2, replies, ask))
	testenv.Must(t, <-answered)
}
