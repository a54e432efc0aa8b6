package node

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTheTokenOfSignalFxIsInAFile(t *testing.T) {
	dir := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for _, c := range []struct {
		args    []string
		enabled bool
		want    string // in the error
	}{
		{nil, false, ""},
		{[]string{"--sf-realm", "eu0"}, false, ""},
		{[]string{"--sf-api-token", file("good", "abc\n")}, true, ""},
		{[]string{"--sf-api-token", "Sec-Ret"}, false, "path of a file that contains the token"},
		{[]string{"--sf-api-token", filepath.Join(dir, "none")}, false, "no such file"},
		{[]string{"--sf-api-token", file("empty", "\n")}, false, "must contain an access token"},
		{[]string{"--sf-api-token", file("good", "abc"), "--sf-realm", "eu0.signalfx.com"}, true, "--sf-realm"},
	} {
		var s SignalFx
		fs := flag.NewFlagSet("test", flag.ContinueOnError)
		s.Define(fs)
		if err := fs.Parse(c.args); err != nil {
			t.Fatal(err)
		}
		err := s.Check()
		if (err == nil) != (c.want == "") || err != nil && (!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "Sec-Ret")) {
			t.Errorf("%v: got %v, want %q", c.args, err, c.want)
		}
		if s.Enabled() != c.enabled {
			t.Errorf("%v: enabled is %t", c.args, s.Enabled())
		}
	}
}
