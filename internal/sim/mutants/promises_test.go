package mutants

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"stampede/internal/verify"
)

// promises has two lists for each rule of docs/promises.md: the files that keep it, and some
// mutants that break it or scenarios and tests that notice that.
var promises = map[string][2][]string{
	"precedence": {
		{"order/walk.go", "internal/protocol/member/machine_recovery.go"},
		{"installed-after-gather", "internal/verify.TestBadTracesAreRejectedByTheirRule"},
	},
	"sent": {
		{"order/receive.go", "internal/protocol/member/machine_arrivals.go"},
		{"positions-of-another-configuration", "internal/verify.TestBadTracesAreRejectedByTheirRule"},
	},
	"sent-once": {
		{"batch/queue.go"},
		{"batch.TestQueueOverConfigurations", "internal/verify.TestBadTracesAreRejectedByTheirRule"},
	},
	"unchanged": {
		{"wire/validator.go", "order/reassembly.go", "order/stream.go"},
		{"damaged-datagram-accepted", "unordered-before-its-group-set", "unfinished-message-delivered"},
	},
	"delivered-once": {
		{"order/deliver.go", "order/unordered.go", "batch/repack.go"},
		{"unordered-twice", "sent-again-after-change"},
	},
	"one-configuration": {
		{"order/end.go", "internal/protocol/member/machine_commit.go"},
		{"frozen-and-delivers", "union-of-what-is-held-now"},
	},
	"in-configuration": {
		{"internal/protocol/member/application.go"},
		{"regular-event-too-early"},
	},
	"change-order": {
		{"internal/protocol/member/application.go"},
		{"no-transitional-event", "transitional-event-per-member"},
	},
	"same-view": {
		{"internal/protocol/member/machine_commit.go"},
		{"equal-configid-accepted"},
	},
	"own-view": {
		{"internal/protocol/member/machine_commit.go"},
		{"equal-configid-accepted"},
	},
	"entered-once": {
		{"internal/protocol/member/machine_commit.go"},
		{"equal-configid-accepted", "configid-used-twice"},
	},
	"exact-change": {
		{"internal/protocol/member/machine_install.go"},
		{"left-names-all-absent", "joined-omits-old-members"},
	},
	"same-end": {
		{"internal/protocol/setrule/setrule.go", "internal/protocol/member/machine_gather.go"},
		{"never-merge", "silent-members-not-suspected", "11-one-link-is-dead"},
	},
	"self-delivery": {
		{"batch/repack.go", "order/end.go", "internal/protocol/member/leaving.go"},
		{"own-last-datagrams-not-reported", "sent-with-first-fragment", "leaves-before-own-delivery", "12-credit-never-locks"},
	},
	"atomicity": {
		{"order/recovery.go", "order/end.go"},
		{"hold-without-the-union", "datagrams-outside-union-kept", "last-fifo-messages-lack-memory", "09-frozen-answers"},
	},
	"fifo": {
		{"order/deliver.go"},
		{"fifo-skips-gap", "fifo-out-of-order"},
	},
	"causal": {
		{"order/walk.go", "order/session.go"},
		{"own-agreed-delivered-at-once", "agreed-overtakes-safe"},
	},
	"agreed": {
		{"order/walk.go", "order/sequencer.go", "order/end.go"},
		{"own-agreed-delivered-at-once", "any-accept-after-gap-continues-walk", "10-the-exception"},
	},
	"no-gap": {
		{"order/walk.go", "order/end.go"},
		{"fifo-skips-gap", "walk-skips-missing", "06-a-hole"},
	},
	"safe": {
		{"order/marks.go", "order/recovery.go", "internal/protocol/member/machine_recovery.go"},
		{"safe-like-agreed", "safe-when-most-hold-it", "no-obligations", "07-an-obligation"},
	},
	"safe-entered": {
		{"order/marks.go"},
		{"safe-one-datagram-early", "silent-member-not-counted", "08-a-partial-install"},
	},
	"same-members": {
		{"internal/protocol/groups/table.go", "internal/protocol/groups/own.go", "internal/protocol/member/formation_profile.go"},
		{"programs-of-the-gone-stay", "latest-profile", "programs-of-those-who-were-away-stay"},
	},
}

// TestPromisesNameWhatExists checks that promises has all rules, and that what it names exists.
func TestPromisesNameWhatExists(t *testing.T) {
	known := map[string]bool{}
	for _, m := range mutants(t) {
		known[m.name] = true
	}
	for _, r := range verify.Rules() {
		kept, noticed := promises[r.String()][0], promises[r.String()][1]
		if len(kept) == 0 || len(noticed) == 0 {
			t.Errorf("promises lacks a list for %s", r)
		}
		for _, name := range slices.Concat(kept, noticed) {
			if !known[name] && !exists(name) {
				t.Errorf("rule %s: %s does not exist", r, name)
			}
		}
	}
}

// TestReplicationNamesWhatExists checks the tests that docs/replication.md names.
func TestReplicationNamesWhatExists(t *testing.T) {
	page, err := os.ReadFile(root + "docs/replication.md")
	if err != nil {
		t.Fatal(err)
	}
	names := regexp.MustCompile(`\bTest[A-Z]\w+`).FindAllString(string(page), -1)
	if len(names) == 0 {
		t.Error("docs/replication.md names no test")
	}
	for _, name := range names {
		if !exists("internal/replication." + name) {
			t.Errorf("docs/replication.md names %s, which does not exist", name)
		}
	}
}

// exists reports whether there is a file, a scenario or a test with a name.
func exists(name string) bool {
	if pkg, test, ok := strings.Cut(name, ".Test"); ok {
		files, _ := filepath.Glob(root + pkg + "/*_test.go")
		return slices.ContainsFunc(files, func(path string) bool {
			text, err := os.ReadFile(path)
			return err == nil && strings.Contains(string(text), "\nfunc Test"+test+"(t *testing.T)")
		})
	}
	for _, path := range []string{name, "internal/sim/scenarios/" + name + ".sim"} {
		if _, err := os.Stat(root + path); err == nil {
			return true
		}
	}
	return false
}
