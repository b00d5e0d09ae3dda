package perf

import (
	"errors"
	"io"
	"strings"
	"testing"
)

func TestWritePrometheusRefusesWrongNames(t *testing.T) {
	type one struct{ Sent uint64 }
	for _, c := range []struct {
		prefix string
		v      any
		want   string
	}{
		{"my-app", one{}, `"my-app_sent_total" is no name`},
		{"9", one{}, "is no name"},
		{"a\nb", one{}, `"a\nb_sent_total" is no name`},
		{"", 1, `"" is no name`},
		{"", struct{ Größe int }{}, "is no name"},
		{"", struct{ Sent, SentTotal uint64 }{}, "sent_total occurs twice"},
		{"", struct {
			Delay    Histogram
			DelaySum int
		}{}, "delay_sum occurs twice"},
	} {
		var out strings.Builder
		if err := WritePrometheus(&out, c.prefix, c.v); err == nil || !strings.Contains(err.Error(), c.want) || out.Len() > 0 {
			t.Errorf("prefix %q, %T: wrote %q with the error %v, want %q", c.prefix, c.v, out.String(), err, c.want)
		}
	}
}

func TestWritePrometheusReturnsTheWritersError(t *testing.T) {
	r, w := io.Pipe()
	r.Close()
	if err := WritePrometheus(w, "a", 1); !errors.Is(err, io.ErrClosedPipe) {
		t.Error(err)
	}
}
