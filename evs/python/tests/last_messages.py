"""After a line on its standard input, this program sends ten messages and closes. See evs/libevs/stop_test.go."""

import sys

import stampede

connection = stampede.Connection(timeout=600)
print("connected", flush=True)
input()
try:
    for _ in range(10):
        connection.send("g", b"last".ljust(5000, b"\0"))
    connection.close(float(sys.argv[1]))
    print("sent")
except TimeoutError:
    print("timed out")
except stampede.UnavailableError:
    print("lost")
