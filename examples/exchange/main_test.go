package main

import (
	"crypto/ed25519"
	cryptorand "crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"stampede/evs/replica"
	"stampede/evs/replica/client"
	"stampede/internal/remote/hosts"
	"stampede/internal/testkit/testenv"
)

// TestMain makes the test's program the command itself if a test starts it as such.
func TestMain(m *testing.M) {
	if os.Getenv("EXCHANGE_MAIN") == "1" {
		main()
		return
	}
	os.Exit(m.Run())
}

// Each replica in turn is killed while orders are in flight, and then all at once. Every order has the result that it has
// without a failure, and the market feed, followed all the time, leads to the same book.
func TestKills(t *testing.T) {
	testenv.Real(t)
	testenv.NotShort(t)
	testenv.NeedLinux(t)
	ctx, dir := testenv.Context(t), t.TempDir()
	var peers []string
	o := client.Options{Timeout: time.Minute}
	for _, a := range testenv.FreePorts(t, "127.0.0.1", 3) {
		peers = append(peers, a.String())
		o.Addresses = append(o.Addresses, net.JoinHostPort("127.0.0.2", fmt.Sprint(a.Port()))) // FreePorts holds the TCP port at 127.0.0.1
	}
	var replicas [3]*hosts.Process
	start := func(i int) {
		cmd := exec.Command(os.Args[0], "replica", "-id", fmt.Sprint(i+1), "-voters", "1,2,3", "-bind", peers[i], "-peers", strings.Join(peers, ","),
			"-data", fmt.Sprint(dir, "/", i+1), "-listen", o.Addresses[i])
		cmd.Env = append(os.Environ(), "EXCHANGE_MAIN=1")
		p, err := hosts.Start("exchange", cmd)
		testenv.Must(t, err)
		t.Cleanup(p.Kill)
		replicas[i] = p
	}
	for i := range replicas {
		start(i)
	}
	for _, address := range o.Addresses { // a voter that is killed before its first write does not count after its restart
		c, err := client.Connect(ctx, client.Options{Addresses: []string{address}, Timeout: o.Timeout})
		testenv.Must(t, err)
		c.Close()
	}

	const orders = 5000
	fed := make(chan map[uint64]string, 1)
	go func() { // keeps a book by the feed, until the last order
		book := map[uint64]string{}
		defer func() { fed <- book }()
		for e, err := range client.Follow(ctx, o, client.Position{}, feedTopic) {
			if err != nil {
				t.Error(err)
				return
			}
			if update(book, string(e.Data)); strings.HasSuffix(string(e.Data), "buy 1 at 1") {
				return
			}
		}
	}()
	var commands []string
	for range orders - 1 {
		commands = append(commands, fmt.Sprintf("%s 1 %d %d %d", side(rand.N(2)), 1+rand.N(100), 995+rand.N(10), maxNumber))
	}
	commands = append(commands, fmt.Sprint("buy 1 1 1 ", maxNumber))
	model, first := &exchange{newBook()}, uint64(0)
	c, err := client.Connect(ctx, o)
	testenv.Must(t, err)
	defer c.Close()
	for i, sent := 0, 0; i < orders; i++ {
		for ; sent < min(orders, i+500); sent++ {
			_, err := c.Send(ctx, []byte(commands[sent]))
			testenv.Must(t, err)
		}
		r, err := c.Receive(ctx)
		testenv.Must(t, err)
		result := r.Data
		if i == 0 {
			fmt.Sscanf(string(result), "order %d:", &first)
		}
		step := replica.Step{Cause: replica.Command, Index: first + uint64(i), Time: time.Unix(0, 0), Version: 1}
		if want := model.Step(&step, []byte(commands[i])); string(result) != string(want) {
			t.Fatalf("command %d, %q: %q, want %q", i, commands[i], result, want)
		}
		for killed := range replicas {
			if i == 1000*(killed+1) || i == 4000 {
				replicas[killed].Kill()
			}
		}
		for killed := range replicas {
			if i == 1000*(killed+1)+700 || i == 4000 {
				start(killed)
			}
		}
	}
	want := map[uint64]string{}
	for _, o := range model.list() {
		update(want, string(describe(nil, o)))
	}
	if got := <-fed; !maps.Equal(got, want) {
		t.Errorf("the feed leads to a book of %d orders, which is not the book of %d", len(got), len(want))
	}
}

// A client may trade and follow only as the gateway in its certificate.
func TestCertificateDecidesForWhichGatewayAClientActs(t *testing.T) {
	testenv.Real(t)
	testenv.NotShort(t)
	testenv.NeedLinux(t)
	t.Parallel()
	dir, port := t.TempDir(), testenv.FreePorts(t, "127.0.0.1", 1)[0]
	address, ca := net.JoinHostPort("127.0.0.2", fmt.Sprint(port.Port())), certify(t, dir, "replica", "gateway-1", "")
	command := func(name, verb string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(testenv.Context(t), os.Args[0], append([]string{verb, "-tls-ca", ca, "-tls-cert", dir + "/" + name + ".pem"}, args...)...)
		cmd.Env = append(os.Environ(), "EXCHANGE_MAIN=1")
		return cmd
	}
	want := func(cmd *exec.Cmd, text string) {
		t.Helper()
		if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), text) {
			t.Errorf("%v prints %q, want %q", cmd.Args[4:], out, text)
		}
	}
	flags := []string{"-id", "1", "-voters", "1", "-in-memory", "-bind", port.String(), "-peers", port.String(), "-listen", address}
	want(command("replica", "replica", flags...), "TLS needs -max-version 3")
	p, err := hosts.Start("exchange", command("replica", "replica", append(flags, "-max-version", "3")...))
	testenv.Must(t, err)
	t.Cleanup(p.Kill)
	want(command("gateway-1", "send", "-replicas", address, "buy 1 5 100 1000000"), "buy 5 at 100")
	want(command("gateway-1", "send", "-replicas", address, "sell 2 5 100 1000000"), "may not act for gateway 2")
	want(command("", "send", "-replicas", address, "cancel 1 2"), "may not act for gateway 1")
	want(command("gateway-1", "follow", "-replicas", address, "-gateway", "2"), "topic 2")
	want(command("gateway-1", "follow", "-replicas", address, "127.0.0.1:1"), "is no flag")
	want(command("gateway-1", "load", "-replicas", address, "127.0.0.1:1"), "is no flag")
}

// certify writes NAME.pem, with a certificate and its key, for each name. It returns the file of their authority.
func certify(t *testing.T, dir string, names ...string) (ca string) {
	var all []byte
	for _, name := range names {
		public, private, _ := ed25519.GenerateKey(nil)
		c := &x509.Certificate{
			Subject: pkix.Name{CommonName: name, Organization: []string{"test"}}, IPAddresses: []net.IP{{127, 0, 0, 2}}, NotAfter: time.Now().Add(24 * time.Hour),
		}
		der, err := x509.CreateCertificate(cryptorand.Reader, c, c, public, private)
		testenv.Must(t, err)
		key, err := x509.MarshalPKCS8PrivateKey(private)
		testenv.Must(t, err)
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
		all = append(all, text...)
		testenv.Must(t, os.WriteFile(dir+"/"+name+".pem", append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), 0o600))
	}
	testenv.Must(t, os.WriteFile(dir+"/ca", all, 0o600))
	return dir + "/ca"
}

// update applies a line of the market feed to a book.
func update(book map[uint64]string, line string) {
	var id, quantity uint64
	var side string
	if _, err := fmt.Sscanf(line, "order %d: %s %d", &id, &side, &quantity); err == nil && quantity > 0 {
		book[id] = line
	} else if err == nil {
		delete(book, id)
	}
}
