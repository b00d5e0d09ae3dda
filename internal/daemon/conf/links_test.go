package conf

import (
	"bytes"
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"stampede/evs"
	"stampede/internal/testkit/testenv"
)

func parseLinks(t *testing.T, text string) (*Settings, error) {
	t.Helper()
	s := New()
	if err := s.parse("f", []byte("id = 1\ninsecure = true\n"+text)); err != nil {
		return s, err
	}
	return s, s.CheckProcessor()
}

func TestListsMakeLinks(t *testing.T) {
	at := netip.MustParseAddrPort
	const two, group = `bind = ["10.0.0.1:5501", "10.0.1.1:5501"]` + "\n", "239.192.7.1:5500"
	for text, want := range map[string][]evs.Link{
		`bind = "10.0.0.1:5501"`:            nil,
		`bind = ["10.0.0.1:5501"]`:          nil,
		two:                                 {{Bind: at("10.0.1.1:5501")}},
		two + `multicast = "` + group + `"`: {{Bind: at("10.0.1.1:5501"), Multicast: at(group)}},
		two + `multicast = ["239.192.7.2:5500", "` + group + `"]`:                             {{Bind: at("10.0.1.1:5501"), Multicast: at(group)}},
		two + `interface = ["a", "b"]`:                                                        {{Bind: at("10.0.1.1:5501"), Interface: "b"}},
		`bind = ["10.0.0.1:5501", "db7:5502"]`:                                                {{Bind: at("0.0.0.0:5502"), BindName: "db7"}},
		"bind = '0.0.0.0:5501'\ninterface = ['a', 'b']":                                       {{Bind: at("0.0.0.0:5501"), Interface: "b"}},
		two + "transport = 'unicast'\npeers = ['10.0.0.2:5501']\nmulticast = '" + group + "'": {{Bind: at("10.0.1.1:5501")}},
	} {
		s, err := parseLinks(t, text)
		if c, _ := s.Config(); err != nil || !reflect.DeepEqual(c.Links, want) {
			t.Errorf("%s\nmakes %v, %v; want %v", text, c.Links, err, want)
		}
		// The text of a flag or variable, and the output of config show, mean the same.
		flags, shown := New(), New()
		var file bytes.Buffer
		if err := Write(&file, s.Values(), false); err != nil {
			t.Fatal(err)
		}
		if err := shown.parse("shown", file.Bytes()); err != nil {
			t.Fatal(err)
		}
		for _, key := range []string{"bind", "interface", "multicast"} {
			if err := flags.Set(key, s.Text(key), "flag"); err != nil {
				t.Fatal(err)
			}
			if want := plain(s.field(key)); !reflect.DeepEqual(plain(flags.field(key)), want) || !reflect.DeepEqual(plain(shown.field(key)), want) {
				t.Errorf("%s: %v is %q as a flag and %q in config show", key, want, flags.Text(key), shown.Text(key))
			}
		}
	}
}

func TestOneLinkIsShownAsOneValue(t *testing.T) {
	s, _ := parseLinks(t, `bind = ["10.0.0.1:5501"]`)
	want := map[string]any{"bind": "10.0.0.1:5501", "interface": "", "multicast": ""}
	for _, v := range s.Values() {
		if w, ok := want[v.Key]; ok && !reflect.DeepEqual(v.Value, w) {
			t.Errorf("%s is %#v, want %#v", v.Key, v.Value, w)
		}
	}
}

func TestWrongLinksNameTheCure(t *testing.T) {
	const two = `bind = ["10.0.0.1:5501", "10.0.1.1:5501"]` + "\n"
	for text, want := range map[string]string{
		two + `interface = "a"`:                                  "f:4: interface: bind has 2 links: name an interface for each, or none",
		two + `interface = ["a", ""]`:                            "f:4: interface: the list has an empty entry",
		two + `interface = ["a", "b", "c"]`:                      "f:3: bind: interface has 3 links: give an address for each",
		two + `multicast = ["239.1.1.1:1", "10.0.0.1:1"]`:        "f:4: multicast: 10.0.0.1:1 is not a multicast address",
		`multicast = ["239.1.1.1:1", "239.1.1.2:1"]`:             "f:3: multicast: 2 addresses do not fit the number of links in bind, 1",
		"bind = '10.0.0.1:1'\ninterface = ['a', 'b']":            "f:3: bind: interface has 2 links",
		`bind = ["10.0.0.1:5501", "239.1.1.1:5501"]`:             "f:3: bind: 239.1.1.1:5501 is a multicast address",
		`bind = ["10.0.0.1:5501", "10.0.1.1"]`:                   `f:3: bind: "10.0.1.1" is not an address and port`,
		`bind = "10.0.0.1:1,10.0.1.1:1"`:                         `f:3: bind: "10.0.0.1:1,10.0.1.1:1" is not an address and port, such as 10.0.0.7:5501, [fd00::7]:5501 or db7.example.org:5501; write several as a list`,
		`bind = [` + strings.Repeat(`"10.0.0.1:5501",`, 9) + `]`: "f:3: bind: 9 links are too many: use at most 8",
	} {
		if _, err := parseLinks(t, text); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s\n%v, want %s", text, err, want)
		}
	}
}

func TestShownLinksMeanTheSame(t *testing.T) {
	testenv.OnRequest(t)
	for _, bind := range []string{"[]", "''", "'0.0.0.0:1'", "'10.0.0.1:1'", "'db:1'", "['10.0.0.1:1', 'db:1']"} {
		for _, device := range []string{"[]", "' a,b'", "['a,b']", "['a', ' b']", "['a', 'b', 'c']"} {
			for _, group := range []string{"''", "['239.1.1.1:1']", "['239.1.1.1:1', '10.0.0.1:1']", "['239.1.1.1:1', '239.1.1.2:1']"} {
				for _, rest := range []string{"", "insecure = true", "transport = 'unicast'\npeers = ['127.0.0.1:2']"} {
					s := New()
					if err := s.parse("f", fmt.Appendf(nil, "id = 1\nbind = %s\ninterface = %s\nmulticast = %s\n%s", bind, device, group, rest)); err != nil {
						t.Fatal(err)
					}
					checkShown(t, s)
				}
			}
		}
	}
}
