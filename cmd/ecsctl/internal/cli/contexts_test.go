package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAMisspeltSettingOfAContextIsNamed(t *testing.T) {
	dir := t.TempDir()
	vars := Vars(func(name string) (string, bool) {
		value, set := map[string]string{"XDG_CONFIG_HOME": dir}[name]
		return value, set
	})
	if err := os.Mkdir(filepath.Join(dir, "ecs"), 0o700); err != nil {
		t.Fatal(err)
	}
	for settings, want := range map[string]string{
		"endpoint: [a]":              `"endpoint"; did you mean "endpoints"?`,
		"url: a":                     "endpoints: [URL]",
		"endpoints: [a], ca-cert: b": `did you mean "ca_cert"?`,
		"endpoints: [a], later: b":   "<nil>",
	} {
		if err := os.WriteFile(contextsPath(vars), []byte("current: p\ncontexts:\n  p: {key: k, secret: s, "+settings+"}\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := (&Target{vars: vars}).useContext(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", settings, err, want)
		}
	}
}
