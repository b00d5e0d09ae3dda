package rcvbuf

import "testing"

func TestRequestedBufferHoldsTheWindow(t *testing.T) {
	const stock = 2 * 212992
	for _, b := range []Buffer{
		{Bytes: stock, DatagramBytes: 1472, Charge: 2304},
		{Bytes: stock, DatagramBytes: 8972, Charge: 9805},
		{Bytes: stock, DatagramBytes: 549},
	} {
		for _, window := range []int{1536 << 10, 64 << 20} {
			if b.Holds(window) {
				t.Errorf("%+v holds %d bytes", b, window)
			}
			granted := b
			granted.Bytes = 2 * b.Request(window)
			if !granted.Holds(window) {
				t.Errorf("%+v does not hold %d bytes", granted, window)
			}
		}
	}
}
