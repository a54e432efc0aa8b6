package target_test

import (
	"bytes"
	"encoding/base64"
	"errors"
	"net/netip"
	"strings"
	"testing"

	"ecs/control/webhook/target"
	"ecs/internal/pki/seal"
)

// These tests only judge texts. They open no connection.

func TestAddressesAreJudgedInURLsAndWhenDialled(t *testing.T) {
	for _, tt := range []struct {
		allowed, permitted, refused string
	}{
		{"", "8.8.8.8 2606:4700::1111", "127.0.0.1 10.1.2.3 fe80::1%eth0 ::ffff:127.0.0.1"},
		{"10.1.2.0/24 fd00::/64", "10.1.2.3 ::ffff:10.1.2.3 fd00::5 8.8.8.8", "10.1.3.1 127.0.0.1 fd00:1::5"},
	} {
		var g target.Guard
		for p := range strings.FieldsSeq(tt.allowed) {
			g.Allowed = append(g.Allowed, netip.MustParsePrefix(p))
		}
		for want, addrs := range map[error]string{nil: tt.permitted, target.ErrNotPublic: tt.refused} {
			for addr := range strings.FieldsSeq(addrs) {
				hostPort := netip.AddrPortFrom(netip.MustParseAddr(addr), 80).String()
				if got := g.Control("tcp", hostPort, nil); !errors.Is(got, want) {
					t.Errorf("%s when dialled, with %q allowed: got %v, want %v", addr, tt.allowed, got, want)
				}
				u, err := target.ParseURL("http://" + strings.ReplaceAll(hostPort, "%", "%25") + "/")
				if err != nil {
					t.Fatalf("%s: %v", addr, err)
				}
				if got := g.CheckURL(u); !errors.Is(got, want) {
					t.Errorf("%s in a URL, with %q allowed: got %v, want %v", addr, tt.allowed, got, want)
				}
			}
		}
	}
}

func TestLocalhostIsJudgedAsLoopback(t *testing.T) {
	loopback := target.Guard{Allowed: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}}
	for host, local := range map[string]bool{"localhost": true, "LocalHost.:80": true, "a.localhost": true, "notlocalhost": false, "localhost.example": false} {
		u, err := target.ParseURL("http://" + host)
		if err != nil {
			t.Fatal(err)
		}
		if refused := (target.Guard{}).CheckURL(u) != nil; refused != local || loopback.CheckURL(u) != nil {
			t.Errorf("%s: refused: %v; with loopback allowed: %v", host, refused, loopback.CheckURL(u))
		}
	}
}

var (
	goodURLs = []string{"https://example.com", "HTTP://Example.com:8080/a/b?token=x#y", "https://me:pw@1password.example/%20", "http://[2606:4700::1]:1/", "http://0xford.example./"}
	badURLs  = []string{"", "token.example/hook", "ftp://token.example", "file:///token", "http:token", "http://", "http://:80/token", "http://token.example:0", "http://token.example:65536",
		"http://token.example:x", "http://token.example/a b", "http://token.example/\n", "http://tökén.example", "http://token%c3%a9.example", "http://token.example/%zz", "http://[token]/",
		"http://2130706433/token", "http://127.1/token", "http://0x7f000001/token", "http://0177.0.0.1/token", "http://127.0.0.1./token", "http://token.example/" + strings.Repeat("a", 2048)}
)

func TestURLsAreCheckedWithoutBeingQuoted(t *testing.T) {
	for _, text := range goodURLs {
		if _, err := target.ParseURL(text); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
	for _, text := range badURLs {
		if _, err := target.ParseURL(text); err == nil || strings.Contains(err.Error(), "token") {
			t.Errorf("%q: got %v, want an error without the URL", text, err)
		}
	}
}

func secretOf(n int) string { return "whsec_" + base64.StdEncoding.EncodeToString(make([]byte, n)) }

func TestSecretsHaveTheFormOfTheStandard(t *testing.T) {
	for text, good := range map[string]bool{secretOf(24): true, secretOf(64): true, secretOf(23): false, secretOf(65): false,
		"": false, secretOf(32)[len("whsec_"):]: false, secretOf(33) + "!": false} {
		if _, err := target.ParseSecret(text); (err == nil) != good {
			t.Errorf("%q: got %v", text, err)
		}
	}
}

// What was accepted must be called as it was checked, and only for its owner.
func FuzzTarget(f *testing.F) {
	for _, text := range append(goodURLs, badURLs...) {
		f.Add(text, secretOf(24))
	}
	box, err := seal.NewBox(make([]byte, seal.KeySize))
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, text, secret string) {
		u, badURL := target.ParseURL(text)
		key, badSecret := target.ParseSecret(secret)
		if badURL != nil || badSecret != nil {
			return
		}
		sealed, err := (&target.Target{URL: u, Key: key}).Seal(box.Seal, "ann")
		if err != nil {
			t.Fatal(err)
		}
		got, err := target.Open(box.Open, sealed, "ann")
		if err != nil || got.URL.Host != u.Host || got.URL.RequestURI() != u.RequestURI() || !bytes.Equal(got.Key, key) {
			t.Fatalf("%q: got %+v, %v", text, got, err)
		}
		if _, err := target.Open(box.Open, sealed, "bob"); err == nil {
			t.Error("it can be opened for another owner")
		}
	})
}
