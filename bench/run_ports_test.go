package bench

import (
	"errors"
	"net"
	"syscall"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestPortIsNotChosenWhileAnotherRunOrProgramHasIt(t *testing.T) {
	var first, second reservation
	defer first.release()
	defer second.release()
	chosen, err := first.reserve(4, 1)
	testenv.Must(t, err)
	if err := second.add(chosen[0]); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("a port of another run: %v", err)
	}

	// The two sockets get ports of testenv's range, where no other test competes for them.
	free := testenv.FreePorts(t, "127.0.0.2", 2)
	udp, err := net.ListenPacket("udp", free[0].String())
	testenv.Must(t, err)
	defer udp.Close()
	tcp, err := net.Listen("tcp", free[1].String())
	testenv.Must(t, err)
	defer tcp.Close()
	for _, address := range free {
		if err := second.add(address); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("%v, at which a program listens: %v", address, err)
		}
	}
}
