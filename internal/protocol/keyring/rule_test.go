package keyring

import (
	"crypto/rand"
	"strings"
	"testing"

	"stampede/internal/protocol/seal"
)

// keysOf returns a key for each letter.
func keysOf(letters string) (keys []seal.Key) {
	for _, l := range []byte(letters) {
		keys = append(keys, seal.Key{l})
	}
	return keys
}

func lettersOf(ids ...seal.ID) (letters string) {
	for _, id := range ids {
		for i, known := range IDs(keysOf("ABC")) {
			if id == known {
				letters += "ABC"[i : i+1]
			}
		}
	}
	return letters
}

// hostsOf returns a host for each word, whose letters are its keys. It is a member unless the word begins with + for a heard
// host, ! for a heard but unlisted one, or - for a silent one.
func hostsOf(words []string) (hosts []Host) {
	for _, w := range words {
		letters := strings.TrimLeft(w, "+!-")
		h := Host{Member: letters == w, Heard: w[0] != '-', Unlisted: w[0] == '!'}
		copy(h.Keys[:], IDs(keysOf(letters)))
		hosts = append(hosts, h)
	}
	return hosts
}

// play executes a script, and takes a step after each of its commands. The first one gives the keys at the start.
func play(t *testing.T, source Source, expected int, script string) *Ring {
	commands := strings.Split(script, "; ")
	r, err := New(1, rand.Reader, source, keysOf(commands[0]))
	if err != nil {
		t.Fatal(err)
	}
	var others []Host
	for _, command := range commands[1:] {
		words := strings.Fields(command)
		switch verb, keys := words[0], keysOf(words[len(words)-1]); verb {
		case "others":
			others = hostsOf(words[1:])
		case "file":
			r.Configure(keys)
		case "add", "refuse":
			if err := r.Add(keys); (err != nil) != (verb == "refuse") {
				t.Fatalf("%s: %v", command, err)
			}
		case "use":
			r.Command(keys[0].ID(), 0)
		case "drop":
			r.Command(r.Valid()[0], keys[0].ID())
		case "try":
			r.TryOtherKey(others)
		case "detach":
			r.Detach()
		default:
			t.Fatalf("there is no command %q", verb)
		}
		before := lettersOf(r.Valid()...)
		if changed, now := r.Step(others, expected), lettersOf(r.Valid()...); changed != (now != before) {
			t.Errorf("%s: the keys go from %s to %s, and Step returns %t", command, before, now, changed)
		}
	}
	if r.Step(others, expected) {
		t.Error("a further step changes the keys")
	}
	return r
}

func TestRule(t *testing.T) {
	const second, lacking, leftover = "leave only one key", "a restart can cut this host off", "run stampede keys drop"
	for _, c := range []struct {
		name       string
		source     Source
		expected   int
		script     string
		valid      string
		next       string
		unfinished string
	}{
		{name: "an appended key is accepted, but not used", script: "A; others AB AB; file AB", valid: "AB", unfinished: second},
		{name: "nor is one that is put first", script: "A; others AB AB; file BA", valid: "AB", unfinished: second},
		{name: "nor at a lone host", script: "A; file AB", valid: "AB", unfinished: second},
		{name: "a member without the new key holds the change up", script: "A; others AB A; file B", valid: "AB", next: "B", unfinished: lacking},
		{name: "the old key stays while a member uses it", script: "A; others AB BA; file B", valid: "BA", unfinished: leftover},
		{name: "then it goes", script: "A; others AB AB; file B; others BA BA", valid: "B"},
		{name: "a key may return", script: "A; file B; file A", valid: "A"},
		{name: "a change can be cancelled", script: "A; others A A; file B; file A", valid: "A"},
		{name: "a third key replaces the second", script: "A; others A A; file B; file C", valid: "AC", next: "C", unfinished: lacking},
		{name: "the present and the previous key move on", script: "AB; others AB AB; file BC; others BA BA", valid: "BC", unfinished: second},

		{name: "a minority keeps the old key", expected: 3, script: "A; file B", valid: "BA", unfinished: leftover},
		{name: "so does one of known hosts", script: "A; others -A -A; file B", valid: "BA", unfinished: leftover},
		{name: "and one half", expected: 4, script: "A; others BA; file B", valid: "BA", unfinished: leftover},
		{name: "it returns to that key", expected: 3, script: "A; file B; others +A +A", valid: "AB", next: "B", unfinished: lacking},
		{name: "a command drops it", expected: 3, script: "A; file B; drop A", valid: "B"},
		{name: "so does the need for room", expected: 3, script: "A; file B; file BC", valid: "BC", unfinished: second},

		{name: "a starting host takes the key that the others have", script: "AB; others +B +B", valid: "BA", unfinished: second},
		{name: "and the one that the members use", script: "AB; others BA BA", valid: "BA", unfinished: second},
		{name: "of two, the restarted one yields", script: "AB; others BA", valid: "BA", unfinished: second},
		{name: "and the other does not", script: "A; file BA; others BA", valid: "AB", unfinished: second},
		{name: "silent hosts do not count", script: "BA; others -A -A", valid: "BA", unfinished: second},
		{name: "unlisted hosts do not count", script: "BA; others B !A !A", valid: "BA", unfinished: second},

		{name: "a host that hears nobody tries its other key", script: "AB; others -C; try", valid: "BA", unfinished: second},
		{name: "and then the first one again", script: "AB; try; try", valid: "AB", unfinished: second},
		{name: "but not once it hears a host", script: "AB; others +AB; try", valid: "AB", unfinished: second},
		{name: "nor against a command", script: "AB; use A; try; others AB AB", valid: "AB", unfinished: second},

		{name: "a command chooses", script: "AB; others AB AB; use B", valid: "BA", unfinished: second},
		{name: "as many outsiders as members do not undo it", script: "AB; others AB; use B; others BA +A +A", valid: "BA", unfinished: second},
		{name: "more do, for good", script: "AB; use B; others +A +A; others AB AB", valid: "AB", unfinished: second},
		{name: "a new key in the file ends it", script: "A; use A; file AB; others BA BA", valid: "BA", unfinished: second},
		{name: "the file overrules a choice", expected: 3, script: "A; file B; use A", valid: "BA", unfinished: leftover},
		{name: "and a drop", script: "AB; use B; drop A", valid: "BA", unfinished: second},

		{name: "an added key outlasts an unchanged file", script: "A; add B; file A; use B", valid: "BA", unfinished: lacking},
		{name: "but not a changed one", script: "A; add B; file AC", valid: "AC", unfinished: second},
		{name: "nor a drop", script: "A; add B; drop B", valid: "A"},
		{name: "a third key is refused", script: "AB; add AB; refuse C", valid: "AB", unfinished: second},
		{name: "also beside a key that members need", script: "A; others A A; file B; refuse C", valid: "AB", next: "B", unfinished: lacking},
		{name: "a successor has the same keys", script: "A; others A A; file B; detach", valid: "AB", next: "B", unfinished: lacking},

		{name: "a secret waits for the members", source: Secret, script: "A; others A; file B", valid: "AB", next: "B", unfinished: "authkey"},
		{name: "but not for other hosts", source: Secret, expected: 3, script: "A; others +A +A; file B", valid: "B"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := play(t, c.source, c.expected, c.script)
			if valid, next := lettersOf(r.Valid()...), lettersOf(r.Next()); valid != c.valid || next != c.next {
				t.Errorf("the valid keys are %q and the next is %q, want %q and %q", valid, next, c.valid, c.next)
			}
			isFinished := c.unfinished == ""
			if text := r.Unfinished(); !strings.Contains(text, c.unfinished) || (text == "") != isFinished || r.IsSettled() != isFinished {
				t.Errorf("Unfinished returns %q and IsSettled %t, want %q", text, r.IsSettled(), c.unfinished)
			}
		})
	}
}
