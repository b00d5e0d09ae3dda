package containers

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// The services of compose.yaml form a cluster. They are healthy once they have met a majority.
func TestComposeFormsACluster(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("compose.yaml")
	testenv.Must(t, err)
	project, err := loader.LoadWithContext(t.Context(), types.ConfigDetails{WorkingDir: ".", ConfigFiles: []types.ConfigFile{{Filename: "compose.yaml", Content: text}}})
	testenv.Must(t, err)
	l := rig.Lab(t, len(project.Services), 1)
	program := rig.Program(t)
	services := slices.Sorted(slices.Values(project.ServiceNames()))
	names := ""
	for i, name := range services {
		names += fmt.Sprintf("%v %s\n", l.Hosts[i].IPv4, name)
	}
	var all []*container
	for i, name := range services {
		s := project.Services[name]
		c := create(t, &l.Hosts[i], program)
		if _, err := fmt.Sscanf(s.User, "%d:%d", &c.user.Uid, &c.user.Gid); err != nil || c.user.Uid == 0 {
			t.Fatalf("%s runs as user %q: %v", name, s.User, err)
		}
		for k, v := range s.Environment {
			c.env = append(c.env, k+"="+*v)
		}
		if len(s.Volumes) != 1 || s.Volumes[0].Target != "/run/stampede" { // a new volume gets the mode that the image has there
			t.Fatalf("%s has the volumes %v", name, s.Volumes)
		}
		c.start(t, slices.Concat(entrypoint(t), s.Command))
		all = append(all, c)
	}
	checkReadiness(t, all, names, true, func(c *container) error {
		check := project.Services[services[slices.Index(all, c)]].HealthCheck.Test
		if check[0] != "CMD" {
			t.Fatalf("the image has no shell for %q", check)
		}
		return c.run(t, check[1:]...)
	})
}
