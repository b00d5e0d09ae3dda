package corosync

import (
	"regexp"
	"strings"
)

// tools gives commands of Corosync, in the order in which they run on host 2, and a pattern for all that each prints.
// White space is a single blank.
var tools = []struct{ command, want string }{
	{"corosync-quorumtool -s", `Quorum information -+ Date: .* Quorum provider: corosync_votequorum Nodes: 3 Node ID: 2 Ring ID: 1\.[0-9a-f]+ ` +
		`Quorate: Yes .* Expected votes: 3 Highest expected: 3 Total votes: 3 Quorum: 2 Flags: Quorate .* 1 1 host1 2 1 host2 \(local\) 3 1 host3`},
	{"corosync-quorumtool -l -i", `.* 1 1 10.77.0.1 2 1 10.77.0.2 \(local\) 3 1 10.77.0.3`},
	{"corosync-quorumtool -e 3", ``},
	{"corosync-cfgtool -s", `Local node ID 2, .* LINK ID 0 udp addr = 10.77.0.2 status: nodeid: 1: connected nodeid: 2: localhost nodeid: 3: connected`},
	{"corosync-cfgtool -n", `Local node ID 2, transport knet( nodeid: [13] reachable LINK: 0 udp \(10.77.0.2->10.77.0.[13]\) enabled connected mtu: \d+){2}`},
	{"corosync-cfgtool -a 3", `10.77.0.3`},
	{"corosync-cfgtool -R", `Reloading corosync.conf... Done`},
	{"corosync-cfgtool -L", ``},
	{"corosync-cmapctl -s test.a i16 5", ``},
	{"corosync-cmapctl -s test.b str text", ``},
	{"corosync-cmapctl -g test.a runtime.votequorum.this_node_id", `test.a \(i16\) = 5 runtime.votequorum.this_node_id \(u32\) = 2`},
	{"corosync-cmapctl -D test.a", ``},
	{"corosync-cmapctl test.", `test.b \(str\) = text`},
	{"corosync-cmapctl nodelist.node.1.", `\S+name \(str\) = host2 \S+nodeid \(u32\) = 2 \S+quorum_votes \(u32\) = 1 \S+ring0_addr \(str\) = 10.77.0.2`},
	{"corosync-cmapctl runtime.members.3.", `\S+config_version \(u64\) = 7 \S+ip \(str\) = r\(0\) ip\(10.77.0.3\) \S+join_count \(u32\) = \d+ \S+status \(str\) = joined`},
	{"corosync-cpgtool", `Group Name PID Node ID( dlm:(ls:test|controld)\\x00( \d+ [123] \(10.77.0.[123]\)){3}){2}`},
	{"corosync-cpgtool -n", `(dlm:(ls:test|controld)\\x00 ?){2}`},
}

// checkTools runs Corosync's tools while dlm_controld's groups exist.
func (c *cluster) checkTools() {
	for _, tool := range tools {
		cmd := c.Hosts[1].Command(strings.Fields(tool.command)...)
		if c.Layer.Libraries != "" { // the tools cannot load libraries with sanitizers
			cmd.Env = append(cmd.Env, "LD_LIBRARY_PATH="+libraries(c.t, plain))
		}
		out, err := cmd.CombinedOutput()
		got := strings.Join(strings.Fields(string(out)), " ")
		if err != nil || !regexp.MustCompile("^"+tool.want+"$").MatchString(got) {
			c.t.Errorf("%s: %v\n got %s\nwant %s", tool.command, err, got, tool.want)
		}
	}
}
