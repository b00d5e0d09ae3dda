package main

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stampede/evs"
	"stampede/evs/replica"
	"stampede/internal/daemon"
	"stampede/internal/replication"
	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

// counter is a machine that counts commands.
type counter struct{ n int }

func (c *counter) Apply([]byte) []byte        { c.n++; return fmt.Append(nil, c.n) }
func (c *counter) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(c.n) }
func (c *counter) Restore(r io.Reader) error  { return json.NewDecoder(r).Decode(&c.n) }

// openReplica opens a replica at a daemon.
func (d *running) openReplica(t *testing.T, dir string, voters ...evs.ProcessorID) *replica.Replica {
	t.Helper()
	ctx := t.Context()
	h, err := evs.Dial(ctx, d.socket, evs.HandleOptions{})
	if err != nil {
		t.Fatal(err)
	}
	r, err := replica.Open(ctx, h, &counter{}, replica.Options{Name: "kv", Voters: voters, Dir: dir, InMemory: dir == ""})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r
}

func count(t *testing.T, r *replica.Replica, want string) {
	t.Helper()
	if n, err := r.Do(testenv.Context(t), nil); err != nil || string(n) != want {
		t.Fatalf("%s, %v; want %s", n, err, want)
	}
}

func TestReplicaStatusAndVoters(t *testing.T) {
	ds := startDaemons(t, 3, daemon.ServerOptions{})
	a, b := ds[0].openReplica(t, "", 1, 2), ds[1].openReplica(t, "", 1, 2)
	count(t, a, "1")
	count(t, b, "2")
	awaitReplicas := func(d *running, n int) { // a daemon may hear of a replica later than the others
		rig.Until(t, "the daemon knows the replicas", func() bool {
			return len(d.processor.GroupMembers(evs.GroupNamed(replication.GroupOfAll("kv")))) == n
		})
	}
	awaitReplicas(ds[2], 2)
	if names := ds[2].prints(t, "replica", "status"); names != "kv\n" {
		t.Errorf("%q", names)
	}
	wantParts(t, ds[2].prints(t, "replica", "status", "kv", "--timeout", "5m"), "service  kv\n", "state    ready\n", "\n1          yes ", "\n2          yes ")

	count(t, ds[2].openReplica(t, ""), "3") // it has the state now, and can vote
	if voters := ds[0].prints(t, "replica", "voters", "kv", "3", "1", "--timeout", "5m"); voters != "voters: 1 3\n" {
		t.Errorf("%q", voters)
	}
	var s serviceStatus
	ds[1].object(t, &s, "replica", "status", "kv", "--timeout", "5m")
	if !s.Ready || len(s.Replicas) != 3 || fmt.Sprint(s.Voters) != "[1 3]" {
		t.Errorf("%+v", s)
	}

	a.Close()
	awaitReplicas(ds[1], 2)
	o := ds[1].run(t, "", "replica", "status", "kv")
	if o.status != membersMissing || !strings.Contains(o.stdout, "missing") || !strings.Contains(o.stderr, "no majority of the 2 voters: 1 ") {
		t.Errorf("%+v", o)
	}
	if o := ds[1].run(t, "", "replica", "status", "none"); o.status != failed || !strings.Contains(o.stderr, "the services there are kv") {
		t.Errorf("%+v", o)
	}
}

func TestListenerIsNoReplica(t *testing.T) {
	ds := startDaemons(t, 2, daemon.ServerOptions{})
	count(t, ds[0].openReplica(t, "", 1), "1")
	all := evs.GroupNamed("kv#all")
	listener, err := ds[1].processor.Handle(evs.HandleOptions{})
	testenv.Must(t, err)
	testenv.Must(t, listener.Join(t.Context(), all, evs.GroupNamed("jobs#all")))
	rig.Until(t, "the daemon knows both programs", func() bool { return len(ds[1].processor.GroupMembers(all)) == 2 })
	if names := ds[1].prints(t, "replica", "status"); names != "kv\n" {
		t.Fatalf("the services are %q", names)
	}
	var s serviceStatus
	ds[1].object(t, &s, "replica", "status", "kv", "--timeout", "5m")
	if len(s.Replicas) != 1 || len(s.Silent) > 0 {
		t.Errorf("%+v", s)
	}
}

// The service runs, and the daemon that is asked cannot join its cluster, because it has another key.
func TestReplicaStatusSaysWhyItsDaemonHasNotJoined(t *testing.T) {
	t.Parallel()
	key := func() string {
		path := filepath.Join(t.TempDir(), "key")
		succeeds(t, "keygen", path)
		return path
	}
	keys := []string{key(), key()}
	ds := startDaemons(t, 2, daemon.ServerOptions{}, func(c *evs.Config) {
		c.KeyFile, c.StartTogether, c.FailureTimeout = keys[c.ID-1], false, 0
	})
	count(t, ds[0].openReplica(t, "", 1), "1")
	o := ds[1].run(t, "", "replica", "status", "kv")
	for !strings.Contains(o.stderr, "same key file") && strings.Contains(o.stderr, "cannot tell") { // until it has heard the other one
		o = ds[1].run(t, "", "replica", "status", "kv")
	}
	if o.status != failed {
		t.Errorf("%+v", o)
	}
	wantParts(t, o.stderr, `cannot tell whether a service "kv" runs`, "1 of 2 members", "same key file")
	ds[1].openReplica(t, "", 1)
	wantParts(t, ds[1].run(t, "", "replica", "status", "kv").stderr, "sees only a part of cluster", "same key file")
}

// A majority is lost for good: one directory is the beginning of a new history.
func TestReplicaOverride(t *testing.T) {
	testenv.OnRequest(t)
	ds, dir := startDaemons(t, 2, daemon.ServerOptions{}), t.TempDir()
	old := func(i int) string { return filepath.Join(dir, fmt.Sprint(i)) }
	a, b := ds[0].openReplica(t, old(1), 1, 2), ds[1].openReplica(t, old(2), 1, 2)
	count(t, a, "1")
	a.Close()
	b.Close()

	out := ds[0].prints(t, "replica", "override", old(1))
	wantParts(t, out, "service    kv\n", "processor  1\n", "voters     1 2\n", "Nothing was changed")
	wantParts(t, ds[0].prints(t, "replica", "status", old(1)), "voters     1 2\n")
	wantParts(t, ds[0].prints(t, "replica", "override", old(1), "--yes"), "A new history begins")
	a = ds[0].openReplica(t, old(1))
	count(t, a, "2")

	b = ds[1].openReplica(t, old(2), 1, 2)
	if err := b.Wait(testenv.Context(t)); err == nil || !strings.Contains(err.Error(), "another history") {
		t.Errorf("a replica with the old history: %v", err)
	}
	b.Close()
	b = ds[1].openReplica(t, filepath.Join(dir, "new"))
	count(t, b, "3")
	wantParts(t, ds[1].prints(t, "replica", "status", "kv"), "since an override 1 is the only voter", "stampede replica voters kv ID...")
	ds[1].prints(t, "replica", "voters", "kv", "1", "--timeout", "5m")
	wantParts(t, ds[1].prints(t, "replica", "status", "kv"), "state    ready\n")
	if voters := ds[0].prints(t, "replica", "voters", "kv", "1", "2", "--timeout", "5m"); voters != "voters: 1 2\n" {
		t.Errorf("%q", voters)
	}
}

func TestRestoredServiceNamesTheCommandForWhichItWaits(t *testing.T) {
	for _, voters := range [][]string{{"1", "2"}, {"--add", "2"}} {
		ds, dir := startDaemons(t, 2, daemon.ServerOptions{}), t.TempDir()
		old, restored, backup := filepath.Join(dir, "old"), filepath.Join(dir, "restored"), filepath.Join(dir, "backup")
		a, b := ds[0].openReplica(t, old, 1, 2), ds[1].openReplica(t, "", 1, 2)
		count(t, a, "1")
		a.Close()
		b.Close()
		ds[0].prints(t, "replica", "backup", old, backup, "--stopped")
		wantParts(t, ds[0].prints(t, "replica", "restore", backup, restored, "--id", "1", "--yes"), "stampede replica voters kv ID...")
		ds[0].openReplica(t, restored)
		b = ds[1].openReplica(t, "")
		rig.Await(t, "both replicas wait for the voters", func() error {
			o := run(t, "replica", "status", "kv", "--socket", ds[0].socket)
			if o.status != membersMissing || strings.Count(o.stdout, stateRestored) != 2 || !strings.Contains(o.stdout, "stampede replica voters kv") {
				return fmt.Errorf("%+v", o)
			}
			return nil
		})
		wantParts(t, ds[1].prints(t, append([]string{"replica", "voters", "kv", "--timeout", "5m"}, voters...)...), "voters: 1 2\n")
		count(t, b, "2")
	}
}

// A directory that does not exist is not taken for the socket of a daemon.
func TestStatusOfNoDirectory(t *testing.T) {
	if o := run(t, "replica", "status", "./none"); o.status != failed || !strings.Contains(o.stderr, "./none: ") || strings.Contains(o.stderr, "daemon") {
		t.Errorf("%+v", o)
	}
}

// Scripts go through the lists even when no replica answers.
func TestStatusWithoutAnswers(t *testing.T) {
	if text, err := json.Marshal(newServiceStatus("kv", []evs.ProcessorID{1}, nil)); err != nil || strings.Contains(string(text), "null") {
		t.Errorf("%s, %v", text, err)
	}
}

// The voters are changed at a replica that knows the present ones.
func TestMostAdvancedReplica(t *testing.T) {
	all := []replica.Status{{Processor: 1}, {Processor: 2, Epoch: 3, Committed: 4}, {Processor: 3, Epoch: 3, Committed: 5}, {Processor: 4, Epoch: 2, Committed: 9}}
	if got := mostAdvanced(all).Processor; got != 3 {
		t.Errorf("processor %d, want 3", got)
	}
}

// Somebody has started another service with the same name on processor 4.
func TestStatusWithTwoHistories(t *testing.T) {
	all := []replica.Status{{Processor: 1}, {Processor: 2, History: "a", Epoch: 3}, {Processor: 3, History: "a", Epoch: 3}, {Processor: 4, History: "b", Epoch: 7}}
	s := newServiceStatus("kv", nil, all)
	if rows := s.rows(); s.Epoch != 3 || rows[2].State != "ready" || rows[3].State != "belongs to another history" {
		t.Errorf("epoch %d, %+v", s.Epoch, rows)
	}
}

func TestReplicaBackupFromAPort(t *testing.T) {
	d, file := startDaemons(t, 1, daemon.ServerOptions{})[0], filepath.Join(t.TempDir(), "backup")
	r := d.openReplica(t, t.TempDir(), 1)
	count(t, r, "1")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go r.Serve(t.Context(), l, replica.AllowAll)
	wantParts(t, d.prints(t, "replica", "backup", l.Addr().String(), file), "service  kv\n", r.Status().History, "complete")
	if o := d.run(t, "", "replica", "backup", l.Addr().String(), file, "--tls-ca", file); o.status == 0 || !strings.Contains(o.stderr, "no certificate") {
		t.Errorf("%+v", o)
	}
}

func TestReplicaBackupWithTLS(t *testing.T) {
	d, dir := startDaemons(t, 1, daemon.ServerOptions{})[0], t.TempDir()
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{IPAddresses: []net.IP{{127, 0, 0, 1}}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	testenv.Must(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	testenv.Must(t, err)
	cert, key, file := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"), filepath.Join(dir, "backup")
	certPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	testenv.Must(t, os.WriteFile(cert, certPEM, 0o600))
	testenv.Must(t, os.WriteFile(key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600))
	config := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}, ClientCAs: x509.NewCertPool(), ClientAuth: tls.RequireAndVerifyClientCert}
	config.ClientCAs.AppendCertsFromPEM(certPEM)

	r := d.openReplica(t, t.TempDir(), 1)
	count(t, r, "1")
	l, err := tls.Listen("tcp", "127.0.0.1:0", config)
	testenv.Must(t, err)
	go r.Serve(t.Context(), l, replica.AllowAll)
	backup := func(flags ...string) []string {
		return append([]string{"replica", "backup", l.Addr().String(), file}, flags...)
	}
	for want, words := range map[string][]string{
		"needs TLS":                 backup(),
		"client's certificate":      backup("--tls-ca", cert),
		"--tls-cert and --tls-key:": backup("--tls-ca", cert, "--tls-cert", cert),
	} {
		if o := d.run(t, "", words...); o.status == 0 || !strings.Contains(o.stderr, want) {
			t.Errorf("%v: %+v", words, o)
		}
	}
	wantParts(t, d.prints(t, backup("--tls-ca", cert, "--tls-cert", cert, "--tls-key", key)...), r.Status().History, "complete")
}

func TestReplicaBackup(t *testing.T) {
	d, dir := startDaemons(t, 1, daemon.ServerOptions{})[0], t.TempDir()
	data, file, restored := filepath.Join(dir, "data"), filepath.Join(dir, "backup"), filepath.Join(dir, "restored")
	r := d.openReplica(t, data, 1)
	count(t, r, "1")
	wantParts(t, d.prints(t, "replica", "backup", data, file), "service  kv\n", "complete")
	count(t, r, "2")
	r.Close()
	for want, words := range map[string][]string{
		"or its HOST:":   {"backup", "kv", file},
		"name a file":    {"check", data},
		"add --yes":      {"restore", file, restored, "--id", "1"},
		"--id must":      {"restore", file, restored, "--yes"},
		"is not empty":   {"restore", file, data, "--id", "1", "--yes"},
		"not a backup":   {"check", filepath.Join(data, "log-1")},
		"no replica":     {"backup", dir, file}, // leaves the file as it is
		"a regular file": {"backup", data, dir},
	} {
		if o := d.run(t, "", append([]string{"replica"}, words...)...); o.status == 0 || !strings.Contains(o.stderr, want) {
			t.Errorf("%v: %+v", words, o)
		}
	}
	wantParts(t, d.prints(t, "replica", "check", file), "complete")
	wantParts(t, d.prints(t, "replica", "restore", file, restored, "--id", "1", "--yes"), "A new history of kv")
	count(t, d.openReplica(t, restored), "2")
}
