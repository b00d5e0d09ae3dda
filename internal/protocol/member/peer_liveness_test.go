package member_test

import "testing"

// TestFalseAlarmsGrowPatience checks that the others wait longer for a processor that stood still
// several times, and notice its crash soon when it has been awake for some minutes, or has started
// again.
func TestFalseAlarmsGrowPatience(t *testing.T) {
	w := three(t)
	nap := func(long int64) {
		w.nodes[2].asleep = true
		w.run(long*ms, nil)
		w.nodes[2].asleep = false
		w.meet(0, 1, 2)
		w.run(1_000*ms, nil)
	}
	const excluded = "TR{1,2}-{3}+{} RG{1,2}-{3}+{} TR{1,2}-{}+{} RG{1,2,3}-{}+{3}"
	for range 3 {
		nap(400)
		w.want(excluded, 0, 1)
	}
	nap(400) // 600 ms are allowed
	w.want("", 0, 1)
	nap(800)
	w.want(excluded, 0, 1)
	nap(1_000) // 1200 ms
	w.want("", 0, 1)

	w.start(2)
	w.meet(0, 1, 2)
	w.run(1_000*ms, nil)
	w.skipEvents()
	nap(400)
	w.want(excluded, 0, 1)

	for range 4 {
		nap(2_500)
	}
	w.skipEvents()
	nap(1_500)
	w.want("", 0, 1)
	w.run(240_000*ms, nil)
	w.skipEvents()
	w.endWithout(2, w.now, 500)
}
