package cclient

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
)

// MaxMessage is the largest message, in bytes, that a bench sends through
// Corosync: libcpg hands it to the daemon in one piece.
const MaxMessage = 1_000_000

// corosync returns the path of the daemon, also for users whose PATH lacks sbin.
func corosync() (string, error) {
	for _, name := range []string{"corosync", "/usr/sbin/corosync"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("the daemon corosync is %w (Debian package corosync)", ErrMissing)
}

// beside starts Corosync's daemon $1 with the configuration $2, and becomes the
// command in the other arguments. Corosync and its library leave files in three
// directories, so each host gets its own. The end of the daemon is reported as
// every worker of a run reports a failure.
const beside = `for dir in /run /dev/shm /var/lib/corosync; do
	mount -t tmpfs -o nosuid,nodev,mode=0755 stampede-bench $dir || exit
done
printf %s "$2" >/run/corosync.conf
daemon=$1; shift 2
{ "$daemon" -f -c /run/corosync.conf >&2
echo "{\"Failed\":{\"Reason\":\"corosync ended with status $?\",\"Again\":true}}"; } &
exec "$@"`

// WithCorosync returns a command that runs Corosync's daemon and a client beside
// it. It needs root, a network namespace in which no other Corosync runs, and
// unshare of util-linux. Both processes have a mount and a process namespace of
// their own, so that nothing is left of them when the command is killed.
func WithCorosync(conf string, client ...string) ([]string, error) {
	daemon, err := corosync()
	if err != nil {
		return nil, err
	}
	return append([]string{"unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-c", beside, "sh", daemon, conf}, client...), nil
}

// Logs are off; what concerns speed has its defaults. The daemons get no
// realtime priority: several of them share the lab's few cores with the clients, which would
// starve.
const configuration = `
totem {
	version: 2
	cluster_name: %s
	transport: %s
	%s
	ip_version: ipv4
%s}
logging {
	to_stderr: yes
	to_logfile: no
	to_syslog: no
	timestamp: off
	debug: off
}
system {
	sched_rr: no
	move_to_root_cgroup: no
	allow_knet_handle_fallback: yes
}
nodelist {
%s}
`

// Conf returns the configuration (corosync.conf(5)) of a ring of hosts. All hosts
// have the same one and find themselves by their addresses. The daemons talk over
// IP multicast to group if it is valid, else by unicast, with kronosnet, which is
// Corosync's default. encrypt is for kronosnet only, and so is links, which has for
// each host its addresses on further links.
func Conf(cluster string, hosts []netip.Addr, group netip.Addr, encrypt bool, links ...[]netip.Addr) string {
	transport, link := "knet", ""
	if group.IsValid() {
		transport, link = "udp", fmt.Sprintf("\tinterface {\n\t\tringnumber: 0\n\t\tmcastaddr: %s\n\t}\n", group)
	}
	crypto := "crypto_cipher: none\n\tcrypto_hash: none"
	if encrypt {
		// A key has at least 128 bytes. This one is as fast as a good one.
		crypto = "crypto_cipher: aes256\n\tcrypto_hash: sha256\n\tkey: " + strings.Repeat(cluster, 1+128/len(cluster))
	}
	nodes := ""
	for i, a := range hosts {
		nodes += fmt.Sprintf("\tnode {\n\t\tnodeid: %d\n\t\tname: host%[1]d\n\t\tring0_addr: %s\n", i+1, a)
		for k := 0; i < len(links) && k < len(links[i]); k++ {
			nodes += fmt.Sprintf("\t\tring%d_addr: %s\n", k+1, links[i][k])
		}
		nodes += "\t}\n"
	}
	return fmt.Sprintf(configuration, cluster, transport, crypto, link, nodes)
}
