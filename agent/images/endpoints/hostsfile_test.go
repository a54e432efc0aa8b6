package endpoints

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"ecs/agent/runtime"
	"ecs/test/fake/registry"
)

const hostsFile = `
server = "https://registry.test:5000"
ca = "ca.pem"

[host."https://z.test/cache"]
  capabilities = ["pull"]
  skip_verify = true
  [host."https://z.test/cache".header]
    x-team = ["a", "b"]

[host."push.test"]
  capabilities = ["push"]

[host."http://a.test/v2/team"]
  override_path = true
`

// describe returns the servers for the registry registry.test:5000, whose directory has the given hosts.toml.
func describe(t *testing.T, dirName, text string) (all []string) {
	s := Settings{Engine: runtime.PullSettings{CertsDir: t.TempDir()}, Log: slog.New(slog.DiscardHandler)}
	dir := filepath.Join(s.Engine.CertsDir, dirName)
	err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(dir+"/hosts.toml", []byte(text), 0o600),
		os.WriteFile(dir+"/ca.pem", registry.NewAuthority(t).PEM, 0o600))
	servers, unreadable := s.Of("registry.test:5000")
	if err != nil || unreadable != nil {
		t.Fatal(err, unreadable)
	}
	for _, e := range servers {
		all = append(all, fmt.Sprintf("%s%s plain=%v insecure=%v login=%v tags=%v ns=%s ca=%v %v",
			e.Host, e.Path, e.Plain, e.Insecure, !e.Anonymous, !e.NoTags, e.Namespace, e.TLS.RootCAs != nil, e.Header))
	}
	return all
}

func TestAHostsFileListsTheServersInOrder(t *testing.T) {
	want := []string{
		"z.test/cache/v2 plain=false insecure=true login=false tags=false ns=registry.test:5000 ca=false " +
			"map[X-Team:[a b]]",
		"a.test/v2/team plain=true insecure=false login=false tags=true ns=registry.test:5000 ca=false map[]",
		"registry.test:5000/v2 plain=false insecure=false login=true tags=true ns= ca=true map[]",
	}
	for _, dir := range []string{"registry.test:5000", "registry.test_5000_", "_default"} {
		if got := describe(t, dir, hostsFile); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", dir, got, want)
		}
	}
}

func TestABrokenHostsFileIsIgnored(t *testing.T) {
	want := []string{"registry.test:5000 plain=false insecure=false login=true tags=true ns= ca=false map[]"}
	for _, text := range []string{"[host", `ca = "missing.pem"`} {
		if got := describe(t, "registry.test:5000", text); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func FuzzParseHostsFile(f *testing.F) {
	f.Add(hostsFile)
	f.Fuzz(func(t *testing.T, text string) {
		if servers, err := parseHostsFile(text); err == nil && len(servers) == 0 {
			t.Error("got no server, not even the registry itself")
		}
	})
}
