package hostlist

import (
	"regexp"
	"strings"
	"testing"
)

var spellings = map[string]string{
	" Example.COM. ": "example.com", "*.Example.com.:022": "*.example.com:22", "example.com:*": "example.com:*", "example.com:443": "example.com:443",
	"bücher.example": "xn--bcher-kva.example", "_srv.1st.example": "_srv.1st.example", "intranet": "intranet", "*:*": "*", "*:22": "*:22",
	"192.0.2.7/32": "192.0.2.7", "192.0.2.7/24:*": "192.0.2.0/24", "192.0.2.7:80": "192.0.2.7:80", "0.0.0.0/0": "0.0.0.0/0", "!192.0.2.7/24": "!192.0.2.0/24",
}

// mistakes has wrong entries by a part of their error.
var mistakes = map[string][]string{
	"with an optional port": {"", ":80", "*.", "a..example", "example.com/path", "me@example.com", "-a.example", "a\x00.example", "a\n.example", "\xff.example",
		"127.1", "0x7f000001", "192.0.2.07", "192.0.2.0/33", "*.192.0.2.1", strings.Repeat("a", 64) + ".example", strings.Repeat("a.", 127) + "a"},
	"without the scheme":       {"https://example.com"},
	"an entry of its own":      {"a.example,b.example", "a.example b.example"},
	"no IPv6":                  {"2001:db8::1", "[2001:db8::1]:80", "a.example:1:2"},
	"from 1 to 65535":          {"a.example:", "a.example:0", "a.example:65536", "a.example:80-90", "a.example:+80", "a.example:ssh"},
	"written as *.example.com": {".example.com", "*example.com", "a.*.example", "*.*.example", "**"},
	"names cannot be excepted": {"!example.com", "!*", "!"},
	"must have no port":        {"!192.0.2.1:80"},
}

func TestAnEntryHasOneStoredSpelling(t *testing.T) {
	for text, want := range spellings {
		if e, err := ParseEntry(text); err != nil || e.String() != want {
			t.Errorf("%q: got %q, %v, want %q", text, e, err, want)
		}
	}
}

func TestAWrongEntryIsExplained(t *testing.T) {
	for want, texts := range mistakes {
		for _, text := range texts {
			if e, err := ParseEntry(text); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: got %q, %v, want an error with %q", text, e, err, want)
			}
		}
	}
}

func TestOneHostIsNoSetOfHosts(t *testing.T) {
	for want, texts := range map[bool]string{true: "a.example a.example:22 192.0.2.1 192.0.2.1:80", false: "* *.example a.example:* 192.0.2.0/24 !192.0.2.1 A.example ä.example a;b"} {
		for text := range strings.FieldsSeq(texts) {
			if IsOneHost(text) != want {
				t.Errorf("%q: got %v, want %v", text, !want, want)
			}
		}
	}
}

func addEntries(f *testing.F) {
	for text := range spellings {
		f.Add(text)
	}
	for _, texts := range mistakes {
		for _, text := range texts {
			f.Add(text)
		}
	}
}

func FuzzParseEntry(f *testing.F) {
	addEntries(f)
	plain := regexp.MustCompile(`^[a-z0-9_.*!/:-]{1,261}$`)
	f.Fuzz(func(t *testing.T, text string) {
		e, err := ParseEntry(text)
		if err != nil {
			return
		}
		if again, err := ParseEntry(e.String()); err != nil || again != e || !plain.MatchString(e.String()) || !(List{e}).Covers(e) {
			t.Errorf("%q is stored as %q, which is read as %q, %v", text, e, again, err)
		}
	})
}

// A refused name is offered as an entry, which must then allow that name and nothing else.
func FuzzName(f *testing.F) {
	addEntries(f)
	f.Fuzz(func(t *testing.T, text string) {
		if name, ok := Name(text); ok && (!IsOneHost(name) || !Stored([]string{name}).AllowsName(name, PortHTTPS)) {
			t.Errorf("%q gives the name %q, which is not its own entry", text, name)
		}
	})
}
