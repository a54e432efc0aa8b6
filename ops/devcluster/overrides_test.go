package devcluster

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"ecs/internal/pki"
	"ecs/ops/package/shipped"
)

func parseAll(t *testing.T, texts ...string) (all []Setting) {
	t.Helper()
	for _, text := range texts {
		s, err := ParseSetting(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		all = append(all, s)
	}
	return all
}

func settingsOf(t *testing.T, dir, node string) (settings map[string]any) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, node, configFile))
	if err := cmp.Or(err, yaml.Unmarshal(text, &settings)); err != nil {
		t.Fatal(err)
	}
	return settings
}

func TestSettingsReachTheirDaemonsAlsoLaterOnes(t *testing.T) {
	o := options(t)
	o.Controls, o.Agents, o.Runtime = 1, 2, shipped.Runtime
	o.Settings = parseAll(t, "a2.labels=disk=ssd", "agent.labels=[a=1, b=2]", "agent.hosts-dns=[::1]:53", "agent.data_dir=elsewhere",
		"control.key_rate=1", "control.key_rate=200", "control.api_domain=a: #b\nname: c")
	mustUp(t, o)
	if _, err := Add(t.Context(), AddOptions{Dir: o.Dir, Binaries: o.Binaries, Agents: 1}); err != nil {
		t.Fatal(err)
	}
	for setting, want := range map[string]any{"a1.labels": "a=1,b=2", "a2.labels": "disk=ssd", "a3.hosts_dns": "[::1]:53", "a1.key_rate": nil,
		"c1.key_rate": "200", "c1.api_domain": "a: #b\nname: c", "c1.name": "c1"} {
		node, name, _ := strings.Cut(setting, ".")
		if got := settingsOf(t, o.Dir, node)[name]; got != want {
			t.Errorf("%s: got %q, want %q", setting, got, want)
		}
	}
}

func TestAnAgentOfAnEarlierClusterKeepsItsLocalImages(t *testing.T) {
	c := &cluster{dir: t.TempDir(), Nodes: []node{{Name: "a1", Role: roleAgent}}}
	if err := os.Mkdir(c.path("a1"), 0o700); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{"name: a1": "allow", "name: a1\nlocal_images: deny": "deny"} {
		if err := os.WriteFile(c.path("a1", configFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := c.addLocalImages(); err != nil {
			t.Fatal(err)
		}
		if got := settingsOf(t, c.dir, "a1")[localImages]; got != want {
			t.Errorf("%q: got %v, want %s", text, got, want)
		}
	}
}

func TestUselessSettingsAreRefusedWithARemedy(t *testing.T) {
	for text, want := range map[string]string{
		"hosts_dns=127.0.0.1": "TARGET.NAME=VALUE", "agents.team=a": "TARGET is", "agent.egress": "TARGET.NAME=VALUE",
		"control.http-addr=:80": "--http-port", "a4.team=a": "no node a4", "control.tls_cert=/a": "--tls",
		"a2.docker_host=unix:///no/such/engine": "/no/such/engine", "agent.data_dir=/data": "cannot share",
	} {
		o := options(t)
		s, err := ParseSetting(text)
		if o.Settings = []Setting{s}; err == nil {
			_, err = Up(t.Context(), o)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
		wantGone(t, o.Dir)
	}
}

func TestUpNamesTheVariablesThatItDoesNotPass(t *testing.T) {
	o, said := options(t), new(strings.Builder)
	o.Controls, o.Agents, o.Progress = 1, NoAgents, said
	t.Setenv("ECS_AGENT_HOSTS_DNS", "a secret")
	t.Setenv("ECS_KEY", "a secret")
	mustUp(t, o)
	if got := said.String(); !strings.Contains(got, "--set agent.hosts_dns=") || strings.Contains(got, "a secret") || strings.Contains(got, "ECS_KEY") {
		t.Errorf("got %q, want advice for only the agent's variable, without its value", got)
	}
}

func FuzzParseSetting(f *testing.F) {
	for _, text := range []string{"agent.hosts-dns=[::1]:53", "a1.labels=[a=1, b]", "fence.log=", "control.name=a", "=."} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		s, err := ParseSetting(text)
		if err != nil {
			return
		}
		key, value, _ := strings.Cut(text, "=")
		if fmt.Sprint(s.Target, ".", s.Name) != strings.ReplaceAll(key, "-", "_") || s.Value != value && value[0] != '[' {
			t.Errorf("%q became %+v", text, s)
		}
	})
}

func TestTheCertificateHasTheNamesThatClientsUse(t *testing.T) {
	ca, err := pki.NewCA("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{dir: t.TempDir(), Nodes: []node{{Role: roleControl}}, Settings: parseAll(t, "control.port_domain=dev.localhost:8443")}
	if err := cmp.Or(c.writeAPICert(ca), checkOwnCert(c.path(APICert), c.path(APIKey))); err != nil {
		t.Fatal(err)
	}
	if pair, err := tls.LoadX509KeyPair(c.path(APICert), c.path(APIKey)); err != nil || pair.Leaf.VerifyHostname("80-task.dev.localhost") != nil {
		t.Errorf("got %v, want a certificate for the chosen domain", err)
	}
	cert, key, err := ca.IssuePublic([]string{"localhost"}, time.Now(), time.Hour)
	if err := cmp.Or(err, os.WriteFile(c.path("own"), append(cert, key...), 0o600)); err != nil {
		t.Fatal(err)
	}
	own := overrides(parseAll(t, "control.tls_cert="+c.path("own"), "control.tls_key="+c.path("own")))
	if err := own.check(c.Nodes, true); err == nil || !strings.Contains(err.Error(), "not valid for 127.0.0.1") {
		t.Errorf("got %v, want the user's certificate refused", err)
	}
}
