package settings

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/backupfile"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// cluster is one state machine that several Sources share.
type cluster struct {
	*state.Store
	t       *testing.T
	members []string
	behind  bool
}

func newCluster(t *testing.T, logVersion uint32) *cluster {
	c := &cluster{Store: state.NewStore(state.Limits{}), t: t}
	c.must(c.Change(t.Context(), state.UseLogVersion{LogVersion: logVersion}, ""))
	return c
}

func (c *cluster) CaughtUp() bool          { return !c.behind }
func (c *cluster) Synced() <-chan struct{} { return nil }

func (c *cluster) Change(_ context.Context, cmd state.Command, _ string) error {
	entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(cmd, time.Now())}})
	c.must(err)
	out, err := c.Apply(c.Snapshot().Index()+1, entry)
	c.must(err)
	return out[0].Err
}

func (c *cluster) must(err error) {
	if c.t.Helper(); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) join(name string, local map[string]string) *Source {
	log := slog.New(slog.DiscardHandler)
	audit, err := telemetry.OpenAudit("", telemetry.Keep{}, log)
	c.must(err)
	c.t.Cleanup(func() { _ = audit.Close() })
	c.members = append(c.members, name)
	s, err := New(Config{ID: name, Local: local, State: c, Members: func() []string { return c.members }, Apply: func(*Values) {}, Audit: audit, Log: log,
		Provisional: func() bool { return false }, CheckStore: func(context.Context, string) error { return nil }})
	c.must(err)
	c.must(s.noteLocal(c.t.Context(), c.Snapshot(), ""))
	return s
}

// set takes arguments of the form NAME=VALUE, or NAME to unset it.
func set(s *Source, args ...string) error {
	values := make(map[string]*string)
	for _, arg := range args {
		if name, value, ok := strings.Cut(arg, "="); ok {
			values[name] = &value
		} else {
			values[name] = nil
		}
	}
	return s.Change(context.Background(), values, "root")
}

func shown(s *Source, name string) api.ClusterSetting {
	for _, v := range s.Report().Settings {
		if v.Name == name {
			return v
		}
	}
	panic(name)
}

func TestTheTableAndTheValuesAgree(t *testing.T) {
	_, texts, err := parse(nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, when := range table {
		if _, has := texts[name]; !has && when == atOnce {
			t.Errorf("%s is not among the Values", name)
		}
		delete(texts, name)
	}
	if len(texts) > 0 {
		t.Errorf("the table lacks %v", texts)
	}
}

func TestTheDefaultsNeedNoSetting(t *testing.T) {
	t.Setenv("LOGS_DIRECTORY", "/var/log/ecs")
	values, _, err := parse(nil)
	if err != nil || !values.E2B.SudoUser || values.AuditLog.Path != "/var/log/ecs/audit.log" {
		t.Errorf("got %+v, %v, want E2B's user and an audit log", values, err)
	}
	values, _, err = parse(map[string]string{"e2b_sudo_user": "false", "audit_log": ""})
	if err != nil || values.E2B.SudoUser || values.AuditLog.Path != "" {
		t.Errorf("got %+v, %v, want both turned off", values, err)
	}
	t.Setenv("LOGS_DIRECTORY", "/var/log/another-service")
	if values, _, err = parse(nil); err != nil || values.AuditLog.Path != "" {
		t.Errorf("got %+v, %v, want no audit log in another service's directory", values, err)
	}
}

func TestASetValueOverridesFilesThatDiffer(t *testing.T) {
	c := newCluster(t, state.LogVersionSettings)
	a, b := c.join("a", map[string]string{"e2b_isolation": "gvisor", "key_rate": "200"}), c.join("b", nil)
	if got := b.Report().Problems; len(got) != 1 || !strings.Contains(got[0], `e2b_isolation (a has "gvisor", b has "default")`) {
		t.Errorf("got the problems %q", got)
	}
	c.must(set(a, "e2b-isolation=gvisor", "registries=b.example, a.example"))
	if v := shown(b, "registries"); b.Current().E2B.Isolation != "gvisor" || b.Report().Problems != nil || v.Value != "a.example,b.example" || v.Source != api.SourceCluster || v.SetBy != "root" {
		t.Errorf("got %+v", b.Report())
	}
	c.must(set(b, "e2b_isolation"))
	if b.Current().E2B.Isolation != "default" || shown(a, "e2b_isolation").Source != api.SourceNode || len(shown(b, "e2b_isolation").Nodes) != 2 {
		t.Errorf("after the value was unset, got %+v", b.Report())
	}
	if c.members = c.members[:1]; a.Report().Problems != nil {
		t.Error("a node that has left is still compared")
	}
}

func TestARefusedChangeChangesNothing(t *testing.T) {
	c := newCluster(t, state.LogVersionSettings)
	s, _ := c.join("a", map[string]string{"object_store": "file:///a"}), c.join("b", nil)
	other := filepath.Join(t.TempDir(), "seal.key")
	c.must(os.WriteFile(other, []byte("no log"), 0o600))
	for arg, want := range map[string]string{
		"max_finishd=1": "did you mean max_finished?", "data_dir=/": "not a setting of the whole cluster", "tls_versions=TLSv1.3": "when a control node starts",
		"max_finished=many": `"many" is not a whole number`, "max_finished=-1": "max_finished -1: want 1 or more", "e2b_isolation=gvisr": "e2b_isolation",
		"htpasswd_role=run": "could lock you out", "key-rate=2": "given twice", "webhook_allow=x": "webhook_allow: want addresses", "object_store": "different object stores",
		"audit_log=audit.log": "not an absolute path", "audit_log=" + other: "is not a log", "audit_log=" + other + "-missing/a": "no file can be created",
	} {
		if err := set(s, "key_rate=1", arg); err == nil || !strings.Contains(err.Error(), want) || len(c.Snapshot().Settings().Set) > 0 {
			t.Errorf("%s: got %v, want %q", arg, err, want)
		}
	}
	if err := set(newCluster(t, state.LogVersionSettings-1).join("a", nil), "key_rate=1"); !errors.Is(err, &task.Error{Code: task.CodeUpgrade}) {
		t.Errorf("before the upgrade is finalized, got %v", err)
	}
}

// Until then the setting would make the creation of every key fail, also that of a lost admin key's replacement.
func TestTheLongestLifeOfKeysNeedsAFinishedUpgrade(t *testing.T) {
	c := newCluster(t, state.LogVersionKeyLifetimes-1)
	s := c.join("a", nil)
	if err := set(s, "max-key-life=90d"); err == nil || !strings.Contains(err.Error(), "upgrade finalize") {
		t.Errorf("got %v, want the advice to finish the upgrade", err)
	}
	c.must(c.Change(t.Context(), state.UseLogVersion{LogVersion: state.LogVersionKeyLifetimes}, ""))
	c.must(set(s, "max-key-life=90d"))
}

func TestTheAuditLogFollowsItsSetting(t *testing.T) {
	c := newCluster(t, state.LogVersionSettings)
	s, path := c.join("a", nil), filepath.Join(t.TempDir(), "logs", "audit.log")
	c.must(c.Change(t.Context(), state.ChangeSettings{Set: map[string]string{"audit_log": path}}, "")) // another node has that directory
	c.must(s.noteLocal(t.Context(), c.Snapshot(), s.update().problem))
	if got := s.Report().Problems; len(got) != 1 || !strings.Contains(got[0], "no file can be created") {
		t.Errorf("got the problems %q", got)
	}
	c.must(os.Mkdir(filepath.Dir(path), 0o700))
	if problem := s.update().problem; problem != "" {
		t.Fatal(problem)
	}
	c.must(set(s, "audit_log="))
	s.Current()
	text, err := os.ReadFile(path)
	if err != nil || s.cfg.Audit.On() || !strings.Contains(string(text), `"name":"audit_log","value":""`) || !strings.Contains(string(text), `"who":"root"`) {
		t.Errorf("got %s, %v, want a last record that says who has switched it off", text, err)
	}
	c.must(set(s, "audit_log="+path)) // an existing log is continued
}

func TestAStartingNodeDeletesNoAuditFileByOutdatedLimits(t *testing.T) {
	c := newCluster(t, state.LogVersionSettings)
	s, path := c.join("a", nil), filepath.Join(t.TempDir(), "audit.log")
	old := path + ".20010101T000000.000000000Z"
	c.must(os.WriteFile(old, nil, 0o600))
	for i, change := range []string{"audit_log=" + path, "audit_log_age=0", "audit_log_age"} {
		c.behind = i == 0
		c.must(set(s, change))
		s.Current()
		if _, err := os.Stat(old); (err == nil) != (i < 2) || !s.cfg.Audit.On() {
			t.Errorf("after %s, got %v for the old file", change, err)
		}
	}
}

func TestOnlyTheNamedSettingsRestartAFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, state.LogVersionSettings)
		s, starts := c.join("a", nil), make(chan bool, 10)
		var following sync.WaitGroup
		t.Cleanup(following.Wait)
		following.Go(func() {
			_ = s.Follow(t.Context(), []string{"webhook_pause"}, func(_ context.Context, v *Values) error { starts <- v.WebhookPause; return nil })
		})
		for _, change := range []string{"docs_rate=1", "webhook_pause=true", "docs_rate=2"} {
			synctest.Wait()
			c.must(set(s, change))
		}
		if synctest.Wait(); len(starts) != 2 || <-starts || !<-starts {
			t.Error("want one start without the pause, and one with it")
		}
	})
}

// FuzzChange checks that every node can parse what one has accepted, and gets the same values.
func FuzzChange(f *testing.F) {
	f.Add(`{"key_rate":5,"audit_argv":true,"registries":["b.c","a.b"],"audit_log_size":"0","max_result":"1500001","docs_rate":null}`)
	f.Add(`{"compare_interval":"90s","e2b_memory":{}}`)
	f.Fuzz(func(t *testing.T, body string) {
		values, err := codec.ParseSettings([]byte(body))
		if err != nil {
			return
		}
		given := make(map[string]string)
		for name, value := range values {
			if value != nil {
				given[name] = *value
			}
		}
		if _, texts, err := parse(given); err == nil {
			if _, again, err := parse(texts); err != nil || !maps.Equal(again, texts) {
				t.Errorf("got %v, %v, want %v", again, err, texts)
			}
		}
	})
}

func TestTheKeyForBackupsIsNotLogged(t *testing.T) {
	c := newCluster(t, state.LogVersionBackups)
	s := c.join("a", nil)
	shown(s, "backup_key") // a node does not log the values with which it starts
	var logged strings.Builder
	s.cfg.Log = slog.New(slog.NewTextHandler(&logged, nil))
	public, _, err := backupfile.NewKey()
	c.must(err)
	for _, change := range []string{"backup_key=" + public, "backup_key"} {
		c.must(set(s, change))
		shown(s, "backup_key")
	}
	if got := logged.String(); strings.Contains(got, public) || strings.Count(got, backupfile.Fingerprint(public)) != 2 {
		t.Errorf("want only the key's fingerprint in the log:\n%s", got)
	}
}
