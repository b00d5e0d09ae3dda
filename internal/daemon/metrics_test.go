package daemon

import (
	"strings"
	"testing"

	"stampede/evs"
	"stampede/internal/text/openmetrics"
)

func TestMetricsOfLinks(t *testing.T) {
	p := openmetrics.NewPage("")
	writeLinks(p, []evs.LinkState{
		{Link: 1, Trouble: "does not reach 3", Members: []evs.LinkMember{{ID: 3, Arrives: true, Lost: 0.25}}},
		{Link: 2, Data: true},
	})
	for _, want := range []string{
		`stampede_link_healthy{link="1"} 0`, `stampede_link_healthy{link="2"} 1`,
		`stampede_link_carries_data{link="1"} 0`, `stampede_link_carries_data{link="2"} 1`,
		`stampede_link_up{link="1",member="3",direction="in"} 1`, `stampede_link_up{link="1",member="3",direction="out"} 0`,
		`stampede_link_lost_ratio{link="1",member="3"} 0.25`,
	} {
		if !strings.Contains(string(p.Text()), want+"\n") {
			t.Errorf("no %s in\n%s", want, p.Text())
		}
	}
}
