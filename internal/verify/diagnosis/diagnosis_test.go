package diagnosis

import (
	"slices"
	"testing"
)

func TestClaims(t *testing.T) {
	for text, want := range map[string][]Claim{
		"its datagrams of 1472 bytes do not arrive here, those of 508 bytes do":       {{SmallMTU, 508}},
		"it and processor 7 do not hear each other":                                   {{OneWay, 7}},
		"2: others hear it, this processor does not; 3: it answers after 400 ms":      {{OneWay, 0}, {LateAnswers, 400}},
		"was forged or damaged, or comes from another version of Stampede":            {{Damage, 0}},
		"it runs another version of Stampede, which sends version 2 of the datagrams": {{OtherIdentity, 0}},
		"start processor 3": nil,
	} {
		if got := Claims(text); !slices.Equal(got, want) {
			t.Errorf("%q: got %v, want %v", text, got, want)
		}
	}
}
