package fuzz

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
	"stampede/wire"
)

// longestStream returns the longest valid datagram with frames among the test vectors.
func longestStream(t *testing.T) (longest []byte) {
	text, err := os.ReadFile("../wire/layout/testdata/vectors.json")
	testenv.Must(t, err)
	var vectors struct {
		Datagrams []struct{ Verdict, Datagram string }
	}
	testenv.Must(t, json.Unmarshal(text, &vectors))
	for _, v := range vectors.Datagrams {
		b, err := hex.DecodeString(v.Datagram)
		testenv.Must(t, err)
		if v.Verdict == "ok" && wire.Kind(b[1]) == wire.KindStream && len(b) > len(longest) && len(b) <= 1472 {
			longest = b
		}
	}
	return longest
}

func TestHarnessOfTheGuideFindsAPlantedBug(t *testing.T) {
	testenv.Real(t)
	testenv.NeedCommand(t, "gcc")
	guide, err := os.ReadFile("README.md")
	testenv.Must(t, err)
	harness := regexp.MustCompile("(?s)```c\n(.*?)```").FindSubmatch(guide)
	if harness == nil {
		t.Fatal("the guide has no harness in C")
	}
	program := filepath.Join(t.TempDir(), "planted")
	testenv.Output(t, exec.Command("gcc", "-O1", "-Wall", "-Werror", "-o", program, testenv.TempFile(t, "harness.c", harness[1]), "testdata/planted.c"))
	seed := longestStream(t)
	for mode, want := range map[string]bool{"repair": true, "plain": false} {
		cmd := exec.Command(program, mode)
		cmd.Stdin = bytes.NewReader(seed)
		inputs := strings.TrimSpace(testenv.Output(t, cmd))
		t.Logf("%s, with a seed of %d bytes: %s", mode, len(seed), inputs)
		if found := inputs != "0"; found != want {
			t.Errorf("%s: the bug was found: %t, want %t", mode, found, want)
		}
	}
}
