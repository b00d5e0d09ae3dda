package compat

import (
	"testing"

	"stampede/internal/testkit/testenv"
)

// lab runs the program's lab. Two of three hosts begin with the released version, and go on with the present one when a
// fault has restarted them.
func (r *release) lab(t *testing.T, args ...string) {
	testenv.NeedRoot(t)
	t.Log(output(t, t.TempDir(), append([]string{r.newer, "lab", "--older", r.older, "--hosts", "3", "--seed", "1", "--duration", "6s",
		"--rest", "1s", "--settle", "3m"}, args...)...))
}

// testCluster crashes processors of a cluster that has both versions, and checks the order of its messages.
func (r *release) testCluster(t *testing.T) {
	r.lab(t, "--faults", "kill", "--guarantee", "agreed,safe,fifo,unordered", "--size", "3000")
}

// testReplicas crashes all replicas of a service, and checks its answers.
func (r *release) testReplicas(t *testing.T) { r.lab(t, "--faults", "power", "--service") }
