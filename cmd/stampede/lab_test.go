package main

import (
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestLabRefusesWhatMakesNoSense(t *testing.T) {
	testenv.OnRequest(t)
	t.Parallel()
	wantRefused(t, "lab", wrongUsage, map[string]string{
		"--hosts 1":                          "hosts",
		"--hosts 251":                        "hosts",
		"--rate 0":                           "rate",
		"--rate -1":                          "rate",
		"--duration -1s":                     "duration",
		"--rest -1s":                         "rest",
		"--settle -1s":                       "settle",
		"--detect -1s":                       "detect",
		"--ip 5":                             "ip",
		"--transport pigeon":                 "transport",
		"--faults kill,flood":                "flood",
		"--guarantee most":                   "most",
		"--client ls":                        "--client ls needs --daemon",
		"--daemon --client /no/such/program": "client",
		"word":                               "word",
		"word -- --start 1":                  "word",
	})
	for _, flags := range []string{"--dir /proc/self/fd --hosts 2", "--dir /proc/no/such/place --hosts 2"} {
		if o := run(t, append([]string{"lab"}, strings.Fields(flags)...)...); o.status != failed || !strings.Contains(o.stderr, "dir") {
			t.Errorf("%s: %+v", flags, o)
		}
	}
}
