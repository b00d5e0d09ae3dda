package fuzz

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"

	"stampede/internal/files/outfile"
	"stampede/wire/layout"
)

// Corpus chooses few small datagrams out of many, as seeds for fuzz targets. Together they have
// each feature that was seen: each kind, frame, guarantee and codec, and each list when it is
// empty, has one entry, or more. The zero Corpus is ready to use.
type Corpus struct {
	Seen int // number of datagrams that were passed to Add, whether or not they became seeds

	smallest map[string][]byte // smallest datagram seen with each feature (such as a kind of frame), keyed by the feature's description
}

// Add looks at the datagram b, and copies it if it may become a seed. It leaves out those that
// cannot be read to their end.
func (c *Corpus) Add(b []byte) {
	c.Seen++
	root, err := layout.Read(b)
	if err != nil {
		return
	}
	if c.smallest == nil {
		c.smallest = map[string][]byte{}
	}
	var kept []byte
	for _, f := range features(root) {
		if old, ok := c.smallest[f]; ok && len(old) <= len(b) {
			continue
		}
		if kept == nil {
			kept = bytes.Clone(b)
		}
		c.smallest[f] = kept
	}
}

// Seeds returns the seeds, the smallest first.
func (c *Corpus) Seeds() (seeds [][]byte) {
	var all [][]byte
	for _, b := range c.smallest {
		all = append(all, b)
	}
	// A large datagram has more features, and may make smaller ones unnecessary.
	slices.SortFunc(all, func(a, b []byte) int { return cmp.Or(len(b)-len(a), bytes.Compare(a, b)) })
	all = slices.CompactFunc(all, bytes.Equal)
	holders := map[string]int{} // number of remaining datagrams that have each feature
	for _, b := range all {
		root, _ := layout.Read(b)
		for _, f := range features(root) {
			holders[f]++
		}
	}
	for _, b := range all {
		root, _ := layout.Read(b)
		has := features(root)
		if !slices.ContainsFunc(has, func(f string) bool { return holders[f] == 1 }) {
			for _, f := range has {
				holders[f]--
			}
			continue // other datagrams have all features of this one
		}
		seeds = append(seeds, b)
	}
	slices.Reverse(seeds)
	return seeds
}

// features returns what is special about a datagram, without duplicates.
func features(root *layout.Node) (all []string) {
	kind := ""
	if n := root.Find("header.kind"); n != nil {
		kind = n.Label
	}
	seen := map[string]bool{}
	add := func(format string, arg ...any) {
		if f := kind + " " + fmt.Sprintf(format, arg...); !seen[f] {
			seen[f] = true
			all = append(all, f)
		}
	}
	var walk func(in string, n *layout.Node)
	walk = func(in string, n *layout.Node) {
		if n.Label != "" {
			add("%s.%s is %s", in, n.Name, n.Label)
		}
		if n.List && n.Name != "frames" {
			add("%s.%s has %d", in, n.Name, min(len(n.Fields), 2))
		}
		for i := range n.Fields {
			walk(n.Name, &n.Fields[i])
		}
	}
	walk("", root)
	return all
}

// WriteSeed writes the datagram b to a file in dir, which "go test -fuzz" reads if dir is the
// directory testdata/fuzz/TARGET of a package, and the target takes a []byte. The name depends only on b.
// Only this user can read the file, because b may have been decrypted.
func WriteSeed(dir string, b []byte) error {
	text := []byte("go test fuzz v1\n[]byte(\"")
	for _, c := range b { // simpler than %q, so that other languages can read it
		if c < ' ' || c > '~' || c == '"' || c == '\\' {
			text = fmt.Appendf(text, "\\x%02x", c)
		} else {
			text = append(text, c)
		}
	}
	text = append(text, "\")\n"...)
	return outfile.WritePrivate(filepath.Join(dir, seedName(b)), text)
}

// WriteRawSeed is WriteSeed for libFuzzer and AFL++, whose files have nothing but the datagram.
func WriteRawSeed(dir string, b []byte) error {
	return outfile.WritePrivate(filepath.Join(dir, seedName(b)+".bin"), b)
}

func seedName(b []byte) string {
	kind := "datagram"
	if root, err := layout.Read(b); err == nil {
		kind = root.Find("header.kind").Label
	}
	sum := sha256.Sum256(b)
	return fmt.Sprintf("%s-%x", kind, sum[:4])
}
