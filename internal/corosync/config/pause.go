package config

import (
	"cmp"
	"fmt"
)

// comparePauses sets PauseNote. All times in it are milliseconds.
//
// Corosync keeps a host that answers before its timeouts for the token and then for consensus have both passed. An
// idle ring has held the token for up to a fifth of its timeout when the pause begins, and after the pause knet
// needs some pings before it uses a link again.
//
// One host of an idle Corosync 3.1.7 in network namespaces was paused with SIGSTOP, three times for each length:
//
//	hosts  settings                                          always kept  estimate  always dropped
//	2      default                                           3750         4500      5200
//	3      default                                           4500         5500      6300
//	2      token: 2000, consensus: 6000                      5000         6600      7500
//	2      transport: udpu                                   6300         6000      6900
//	2      knet_ping_interval: 200, knet_ping_timeout: 1000  5200         5600      6300
//	2      token: 10000                                      14000        15000     17500
func (r *reader) comparePauses() {
	setting := func(key string, usual int64) int64 { return cmp.Or(int64(r.root.get("totem."+key).number(0)), usual) }
	token := r.Token.Milliseconds() + int64(len(r.Nodes)-2)*int64(r.root.get("totem.token_coefficient").number(650))
	theirs := token - token/5 + setting("consensus", token*6/5)
	if cmp.Or(r.root.get("totem.transport").text, "knet") == "knet" {
		pongs := setting("interface.knet_pong_count", 2)
		timeout := setting("interface.knet_ping_timeout", token/pongs)
		theirs = max(theirs-pongs*setting("interface.knet_ping_interval", timeout/2), min(theirs, timeout))
	}
	// The last heartbeat of an idle daemon is up to an eighth of the failure timeout old.
	if ours := r.Token.Milliseconds() * 7 / 8; len(r.Nodes) > 1 && ours < theirs {
		r.PauseNote = fmt.Sprintf("with %s, Corosync would keep a host that pauses for about %d ms, "+
			"and Stampede one that pauses for %d ms: token: %d gives Stampede the same tolerance",
			r.Path, theirs, ours, min(theirs*8/7, maxToken.Milliseconds()))
	}
}
