package replication

import "testing"

// Whatever a daemon takes for a Call, its refusal has a State that answers that Call from another life.
func FuzzRefusalOfCall(f *testing.F) {
	var out Output
	New(1, Config{Self: 1, Life: 7}).Take(&out)
	if !IsCallOf(1, out.Messages[0].Head) || IsCallOf(2, out.Messages[0].Head) {
		f.Fatal("the first message of replica 1 is not recognized as its Call")
	}
	f.Add(out.Messages[0].Head)
	f.Fuzz(func(t *testing.T, message []byte) {
		if !IsCallOf(1, message) {
			return
		}
		call, _ := parseCall(message)
		r := reader{b: RefusalOf(message)[1]}
		r.byte()
		r.fixed()
		if s := r.state(); r.bad || s.exchange != call.exchange || s.life == call.exchange.life {
			t.Errorf("%+v does not refuse %+v", s, call)
		}
	})
}
