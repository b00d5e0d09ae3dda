package keyfile

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stampede/internal/protocol/seal"
	"stampede/internal/testkit/testenv"
)

func TestCreateAndRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	id, err := Create(path)
	if err != nil {
		t.Fatal(err)
	}
	keys, err := Read(path)
	if err != nil || len(keys) != 1 || keys[0].ID() != id {
		t.Fatalf("%v, %v, want key %v", keys, err, id)
	}
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	before, _ := os.ReadFile(path)
	if _, err := Create(path); err == nil || !strings.Contains(err.Error(), "it exists") {
		t.Errorf("a second key: %v", err)
	}
	if after, _ := os.ReadFile(path); !bytes.Equal(before, after) {
		t.Error("the file was replaced")
	}
	if _, err := Read(strings.TrimSpace(string(Format(keys...)[len("# Each host of the cluster needs this file. Keep it secret.\n"):]))); err == nil || !strings.Contains(err.Error(), "may be a key") {
		t.Errorf("a key instead of a path: %v", err)
	}
	if _, err := Create(filepath.Join(path, "x")); err == nil {
		t.Error("a file in a file")
	}
	other, err := Create(path + "2")
	if err != nil || other == id {
		t.Errorf("key %v after %v, %v", other, id, err)
	}
}

// Somebody writes a key, or a part of it, where its path belongs. No error shows it. Paths of
// all usual forms are accepted, whether there is a file or not.
func TestCheckPath(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "ClusterKeyOfProduction2026"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for seed := range byte(200) { // some keys have a / in front or elsewhere
		k := seal.Key{seed, 255 - seed}
		for i := 2; i < len(k); i++ {
			k[i] = k[i-1]*31 + k[i-2] + byte(i)
		}
		line := strings.Split(string(Format(k)), "\n")[1]
		secret := strings.Fields(line)[2]
		for _, text := range []string{line, " " + line, "key=" + line, secret, strings.TrimRight(secret, "="), secret[:30], "x " + secret, "'" + secret + "'"} {
			if err := CheckPath(dir, text); err == nil || strings.Contains(err.Error(), secret[:8]) {
				t.Errorf("%q: %v", text, err)
			}
		}
	}
	for _, path := range []string{"", "key", "/etc/stampede/key", "/etc/stampede/production/cluster/key", "../keys/Stampede-2026.key",
		filepath.Join(dir, "none"), "ClusterKeyOfProduction2026", filepath.Join(dir, "ClusterKeyOfProduction2026")} {
		if err := CheckPath(dir, path); err != nil {
			t.Errorf("%q: %v", path, err)
		}
	}
}

// A file may have been edited by people and programs of all kinds.
func TestParse(t *testing.T) {
	a, b := seal.Key{1}, seal.Key{2}
	text := strings.ReplaceAll(" # old\n\n\t"+string(Format(b, a))+"#", "\n", " \r\n")
	keys, err := Parse([]byte(text))
	if err != nil || len(keys) != 2 || keys[0] != b || keys[1] != a {
		t.Errorf("%v, %v", keys, err)
	}
}

// Each error is one line which names the file and says what to do, without the secret.
func TestBadText(t *testing.T) {
	a, b, c := seal.Key{1}, seal.Key{2}, seal.Key{3}
	good := string(Format(a))
	key := strings.Fields(good[strings.LastIndex(good, format):])
	short := seal.Key{}
	for name, x := range map[string]struct{ text, want string }{
		"empty":          {"", "it is empty"},
		"blank":          {" \n\n", "it is empty"},
		"comments":       {"# a\n", "no key"},
		"other text":     {"\nhello\n", "line 2: it does not begin with " + format},
		"new format":     {"stampede-key-2 x y\n", "line 1: it does not begin with"},
		"binary":         {"\x00\x01\xff", "does not begin with"},
		"cut":            {good[:len(good)-9], "line 2: the key has 27 bytes"},
		"cut in a group": {good[:len(good)-10], "line 2: the key is damaged"},
		"short":          {format + " " + key[1] + " " + key[2][:40], "line 1: the key has 30 bytes, not 32"},
		"no key":         {good[:len(good)-46], "line 2: the end of the line is missing"},
		"no ID":          {format + "\n", "line 1: the end of the line is missing"},
		"a cut word":     {format[:5], "line 1: the end of the line is missing"},
		"more words":     {good[:len(good)-1] + " x", "line 2: there is more than an ID and a key"},
		"wrong ID":       {format + " " + short.ID().String() + " " + key[2], "damaged"},
		"one bit":        {strings.Replace(good, key[2][:2], "AB", 1), "damaged"},
		"too many":       {string(Format(a, b, c)), "line 4: there are more than 2 keys"},
		"far too long":   {strings.Repeat("#\n", maxBytes), "longer than"},
	} {
		path := testenv.TempFile(t, "key", x.text)
		_, err := Read(path)
		if err == nil || !strings.HasPrefix(err.Error(), "key file "+path+": ") || !strings.Contains(err.Error(), x.want) ||
			strings.Contains(err.Error(), "\n") || strings.Contains(err.Error(), key[2][:8]) {
			t.Errorf("%s: %v, want %q", name, err, x.want)
		}
	}
}

// Whatever is in a file, Parse returns keys that Format writes again, or an error of one line
// that does not show the secret.
func FuzzParse(f *testing.F) {
	a, b := seal.Key{1}, seal.Key{2}
	f.Add(Format(a))
	f.Add(Format(b, a))
	f.Add([]byte(format + " 00000000 " + strings.Repeat("A", 44)))
	f.Fuzz(func(t *testing.T, text []byte) {
		keys, err := Parse(text)
		if err != nil {
			for word := range strings.FieldsSeq(string(text)) {
				if len(word) >= 40 && strings.Contains(err.Error(), word) {
					t.Errorf("the error shows %q: %v", word, err)
				}
			}
			if strings.Contains(err.Error(), "\n") {
				t.Errorf("more than a line: %v", err)
			}
			return
		}
		if again, err := Parse(Format(keys...)); err != nil || !slices.Equal(again, keys) {
			t.Errorf("%v, %v after %v", again, err, keys)
		}
	})
}

func TestFilesJoinedWithCatHaveBothKeys(t *testing.T) {
	want := []seal.Key{{1}, {2}}
	first, second := string(Format(want[0])), string(Format(want[1]))
	const bom = "\uFEFF"
	for _, text := range []string{
		strings.TrimSpace(first) + second,
		strings.ReplaceAll(bom+first+bom+second, "\n", "\r\n"),
		strings.TrimSpace(first) + bom + second,
		first + second + second,
		first + second + first,
		first + first + second,
	} {
		if keys, err := Parse([]byte(text)); err != nil || !slices.Equal(keys, want) {
			t.Errorf("%q has the keys %v: %v", text, keys, err)
		}
	}
}
