package quorum

import "testing"

func (c *cluster) wantForecast(mayWin bool, hosts ...uint32) {
	c.t.Helper()
	if got := MayWin(c.hosts[hosts[0]].Forecast(), hosts); got != mayWin {
		c.t.Errorf("hosts %v may win: %v, want %v", hosts, got, mayWin)
	}
}

func TestForecastFollowsTheOperator(t *testing.T) {
	c := newCluster(t, 5, Settings{Expected: 5})
	c.form(1, 2, 3)
	c.wantForecast(false, 1, 2)
	c.send(1, c.hosts[1].SetExpected(3))
	c.wantForecast(true, 1, 2)
	c.wantForecast(false, 1)
	c.send(1, c.hosts[1].SetVotes(1, 3))
	c.wantForecast(true, 1)
}

func TestUnknownNewcomerMayWin(t *testing.T) {
	c := newCluster(t, 5, Settings{Expected: 5})
	c.form(1, 2, 3)
	c.hosts[1].Change(0, Ring{Node: 1, Seq: 2}, []uint32{1, 4})
	c.wantForecast(true, 1, 4)
	c.form(1, 4)
	c.wantForecast(false, 1, 4)
}

func TestHalfMayWinWhileAReloadRemovesTheOther(t *testing.T) {
	c := newCluster(t, 4, Settings{Expected: 4})
	c.form(1, 2, 3, 4)
	c.wantForecast(false, 1, 2)
	c.hosts[1].Configure(Settings{Votes: 1, Expected: 2})
	c.hosts[2].Configure(Settings{Votes: 1, Expected: 2})
	c.wantForecast(true, 1, 2)
	c.form(1, 2)
	c.want(1, true, 2, 2)
}

func TestVotesThatAReloadHoldsBackMayWin(t *testing.T) {
	c := newCluster(t, 3, Settings{Expected: 3})
	c.form(1, 2, 3)
	c.hosts[1].Configure(Settings{Votes: 5, Expected: 7})
	c.hosts[1].Change(0, Ring{Node: 1, Seq: 2}, []uint32{1, 2})
	c.wantForecast(true, 1, 2)
	c.form(1, 2)
	c.want(1, true, 6, 7)
}
