"""Does what "tally count ADDRESSES NAME" does, with the names that the package of 0.3.0 has."""

import sys
import time
from collections import deque

import stampede

WINDOW = 100
service, name = stampede.Service(sys.argv[1], name="tally"), sys.argv[2].encode()
client = stampede.Client(service, timeout=None)
pending = deque(client.submit(name) for _ in range(WINDOW))
follower = stampede.Follower(service, topics=[len(name)], timeout=None)
for n, event in enumerate((e for e in follower if e.data.startswith(name + b" ")), 1):
    result = pending.popleft().result()
    if result != b"%d" % n or event.data != b"%s %d" % (name, n):
        sys.exit(f"command {n} has the result {result!r} and the event {event.data!r}")
    pending.append(client.submit(name))
    if n % WINDOW == 0:
        print(n, flush=True)
        time.sleep(0.1)
