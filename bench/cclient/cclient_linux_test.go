package cclient

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"stampede/internal/remote/hosts"
	"stampede/internal/testkit/testenv"
)

func TestWhatIsMissingIsNamed(t *testing.T) {
	for said, want := range map[string]string{
		"client/cpg.c:2:10: fatal error: corosync/cpg.h: No such file or directory": "libcpg-dev",
		"/usr/bin/ld: cannot find -lcpg: No such file or directory":                 "libcpg-dev",
		"client/client.c:38:10: fatal error: stdio.h: No such file or directory":    "libc6-dev",
	} {
		if err := explain(t.Context(), errors.New(said)); !errors.Is(err, ErrMissing) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", said, err)
		}
	}
	if err := explain(t.Context(), errors.New("error: expected ';'")); errors.Is(err, ErrMissing) {
		t.Errorf("a fault of ours is told as %v", err)
	}
	t.Setenv("PATH", t.TempDir())
	if _, err := Build(t.Context(), EVS); !errors.Is(err, ErrMissing) || !strings.Contains(err.Error(), "Debian packages gcc") {
		t.Errorf("without a compiler: %v", err)
	}
}

func TestBuildEndsWithItsContext(t *testing.T) {
	testenv.NeedCommand(t, compiler)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Build(ctx, EVS); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// Nothing in the client gives a compiler cause for a word.
func TestNoWarnings(t *testing.T) {
	testenv.NeedCommand(t, compiler)
	files, err := filepath.Glob("client/*.c")
	if err != nil || len(files) < 5 {
		t.Fatal(files, err)
	}
	for _, f := range files {
		t.Run(filepath.Base(f), func(t *testing.T) {
			include := "-I../../evs/libevs/include" // does not hide Corosync's headers
			if filepath.Base(f) == "cpg.c" {
				if _, err := os.Stat("/usr/include/corosync/cpg.h"); err != nil {
					testenv.Skip(t, "needs the Debian package libcpg-dev")
				}
			}
			if out, err := exec.Command(compiler, "-fsyntax-only", "-O2", "-Wall", "-Wextra", "-Werror", include, f).CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

func TestConfNamesEveryHost(t *testing.T) {
	hosts := []netip.Addr{netip.MustParseAddr("10.77.0.1"), netip.MustParseAddr("10.77.0.2")}
	udp := Config{Cluster: "c", Hosts: hosts, Group: netip.MustParseAddr("239.255.1.2")}.String()
	knet := Config{Cluster: "c", Hosts: hosts, Token: 3 * time.Second}.String()
	if !strings.Contains(knet, "\ttoken: 3000\n\ttoken_coefficient: 0\n") || strings.Contains(udp, "token") {
		t.Errorf("only the second should set the timeout:\n%s\n%s", udp, knet)
	}
	for _, want := range []string{"crypto_cipher: none", "crypto_hash: none", "ring0_addr: 10.77.0.1\n", "ring0_addr: 10.77.0.2\n", "nodeid: 2\n"} {
		if !strings.Contains(udp, want) || !strings.Contains(knet, want) {
			t.Errorf("no %q in\n%s\n%s", want, udp, knet)
		}
	}
	secret := regexp.MustCompile(`crypto_cipher: aes256\n\tcrypto_hash: sha256\n\tkey: \w{128,}\n`)
	if encrypted := (Config{Cluster: "c", Hosts: hosts, Encrypt: true}).String(); !secret.MatchString(encrypted) {
		t.Errorf("not encrypted:\n%s", encrypted)
	}
	if !strings.Contains(udp, "mcastaddr: 239.255.1.2\n") || strings.Contains(knet, "mcastaddr") {
		t.Errorf("%s\n%s", udp, knet)
	}
}

// A daemon that ends is reported with its reason, and nothing is left when the client
// beside it is killed.
func TestADaemonThatEndsIsReported(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.NeedCommand(t, "unshare")
	if _, err := corosync(); err != nil {
		testenv.Skip(t, err.Error())
	}
	command, err := WithCorosync("totem {\n", "sleep", "1000")
	if err != nil {
		t.Fatal(err)
	}
	p, err := hosts.Start("host 1", exec.Command(command[0], command[1:]...))
	if err != nil {
		t.Fatal(err)
	}
	var told struct {
		Failed struct {
			Reason string
			Again  bool
		}
	}
	if err := p.Receive(&told); err != nil || !told.Failed.Again || !strings.HasPrefix(told.Failed.Reason, "the daemon ended") {
		t.Errorf("%+v, %v", told, err)
	}
	p.Kill()
	var rest any
	if err := p.Receive(&rest); err == nil || !strings.Contains(err.Error(), "killed") { // the end of all that could write
		t.Errorf("%v, %v", rest, err)
	}
}
