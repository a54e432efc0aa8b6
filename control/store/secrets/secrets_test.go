package secrets_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/codec"
	"ecs/control/state"
	"ecs/control/store/secrets"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

var (
	bearer = state.Binding{Hosts: []string{"a.example"}, Header: "authorization: Bearer {}"}
	basic  = state.Binding{Hosts: []string{"a.example", "b.example"}, BasicUser: "git"}
)

// vault is a state in which "team" stores secrets.
type vault struct {
	*testing.T
	box   *seal.Box
	store *state.Store
}

func newVault(t *testing.T) vault {
	box, _ := seal.NewBox(make([]byte, seal.KeySize))
	return vault{t, box, state.NewStore(state.Limits{})}
}

func (v vault) stored() state.Secrets { return v.store.Snapshot().Secrets() }

// set stores a value, or removes the secret if that is empty.
func (v vault) set(name, value string, b state.Binding) error {
	cmd := state.SetSecret{Secret: state.Secret{Owner: "team", Name: name, Binding: b}}
	if value != "" {
		if err := secrets.Seal(v.box, v.stored(), &cmd.Secret, value); err != nil {
			return err
		}
	}
	entry, _ := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(cmd, time.Now())}})
	out, err := v.store.Apply(v.store.Snapshot().Index()+1, entry)
	if err != nil || out[0].Err != nil {
		v.Fatal(err, out)
	}
	return nil
}

func (v vault) submit(members string, rules ...codec.HeaderRule) (*task.Task, error) {
	r, err := codec.ParseTask([]byte(`{"image":"i",` + members + `}`))
	if err != nil {
		return nil, err
	}
	t := &task.Task{ID: "t", Owner: "team", Spec: r.Spec.WithDefaults(task.V2, false)}
	return t, secrets.Admit(v.box, v.stored(), t, r.Secrets.Env, rules)
}

// attempt describes what the next attempt gets.
func (v vault) attempt(t *task.Task) string {
	env, headers, err := secrets.ForAttempt(v.box, v.stored(), t, nil, nil)
	switch {
	case err != nil:
		return "fails: " + err.Error()
	case headers == nil:
		return fmt.Sprint(env)
	}
	return fmt.Sprint(env, headers.ByHost)
}

func (v vault) want(got any, want string) {
	v.Helper()
	if text := fmt.Sprint(got); !strings.Contains(text, want) {
		v.Errorf("got %.300s, want %q in it", text, want)
	}
}

func rule(host, header string, names ...string) codec.HeaderRule {
	return codec.HeaderRule{Host: host, Header: header, Secrets: names, Texts: append([]string{"Bearer "}, make([]string, len(names))...)}
}

func TestEachAttemptGetsThePresentValue(t *testing.T) {
	v := newVault(t)
	v.want(errors.Join(v.set("plain", "1", state.Binding{}), v.set("API", "2", bearer)), "nil")
	job, err := v.submit(`"secrets":["PLAIN","KEY=api"],"network":"egress"`)
	v.want(fmt.Sprint(err, " ", job.Spec.Network, job.Spec.AllowHosts), "<nil> hosts[*]")
	v.want(v.attempt(job), "[PLAIN=1 KEY="+api.SecretPlaceholder+"] map[a.example:{map[Authorization:Bearer 2] }]")
	v.want(errors.Join(v.set("plain", "3", state.Binding{}), v.set("API", "4", basic)), "nil")
	v.want(v.attempt(job), "[PLAIN=3 KEY="+api.SecretPlaceholder+"] map[a.example:{map[Authorization:Basic Z2l0OjQ=] } b.example:")
	v.want(v.set("API", "4", state.Binding{Hosts: []string{"b.example"}, Header: "X: {}"}), "nil")
	v.want(v.attempt(job), "] map[a.example:{map[] the secret api is no longer for a.example")

	v.want(v.set("API", "", state.Binding{}), "nil")
	v.want(v.attempt(job), "fails: the headers for a.example cannot be added, because there is no secret api")
	job.Spec.Stored.Saved = true
	v.want(v.attempt(job), "{map[] there is no secret api")
	v.want(secrets.PermitResume(v.box, v.stored(), job), "nil")
	v.want(v.set("plain", "5", bearer), "nil")
	v.want(secrets.PermitResume(v.box, v.stored(), job), "keeps its files: the secret PLAIN has got hosts")
	job.Owner = "other"
	v.want(v.attempt(job), "fails: there is no secret PLAIN")
}

func TestOwnHeadersHaveNoStoredSecret(t *testing.T) {
	v := newVault(t)
	if err := v.set("TOKEN", "hush", bearer); err != nil {
		t.Fatal(err)
	}
	own := codec.HeaderRule{Host: "b.example", Header: "X-Own", Texts: []string{"mine"}}
	submitted, err := v.submit(`"secrets":["TOKEN"],"allow_hosts":["a.example","b.example"]`, own)
	if err != nil {
		t.Fatal(err)
	}
	got := secrets.OwnHeaders(v.box, submitted, "revoked").ByHost
	if a := got["a.example"]; a.Missing != "revoked" || a.Values != nil || got["b.example"].Values["X-Own"] != "mine" {
		t.Errorf("got %+v, want a refusal for a.example, and the task's own header for b.example", got)
	}
}

func TestWhatCannotWorkIsRefusedAtSubmission(t *testing.T) {
	v := newVault(t)
	v.want(errors.Join(v.set("plain", "a\nb", state.Binding{}), v.set("API", "1", bearer), v.set("git", "2", basic), v.set("guess", "1", bearer),
		v.set("long", strings.Repeat("x", 9000), state.Binding{})), "nil")
	v.want(v.set("API", "a\r\nHost: b", state.Binding{}), "cannot contain a line break")
	for members, want := range map[string]string{
		`"secrets":["nope"]`:                                      "has no secret nope; `ecsctl secrets set nope`",
		`"secrets":["A=hunter2"]`:                                 "name that follows A=;",
		`"secrets":["A=hunter2!"]`:                                "use secret_env",
		`"secrets":["A=plain","A=API"]`:                           "which another secret sets too",
		`"secrets":["plain"],"secret_env":["plain=1"]`:            "given both",
		`"secrets":["API"]`:                                       "--allow-host a.example",
		`"secrets":["API","git"],"network":"hosts"`:               "two secrets of the task set the header Authorization",
		`"secrets":["API","guess"],"network":"hosts"`:             "two secrets of the task",
		`"secrets":["API","B=API"],"network":"hosts"`:             "nil",
		`"secrets":["API"],"env":["API=sk-1"],"network":"egress"`: "nil",
	} {
		_, err := v.submit(members)
		if v.want(err, want); strings.Contains(fmt.Sprint(err), "hunter2") {
			t.Errorf("the error repeats a value: %v", err)
		}
	}
	var large []codec.HeaderRule
	for i := range 30 {
		large = append(large, rule("a.example", fmt.Sprint("X", i), "long"))
	}
	for want, rules := range map[string][]codec.HeaderRule{
		"nil":                               {rule("a.example", "authorization", "API"), rule("*.example", "X", "long")},
		"API may be sent only to a.examp":   {rule("b.example", "Authorization", "API")},
		"only to a.example, and":            {rule("*.example", "Authorization", "API")},
		"only as `authorization: Bearer":    {rule("a.example", "Origin", "API")},
		"Bearer {}`":                        {{Host: "a.example", Header: "Authorization", Secrets: []string{"API"}, Texts: []string{"Bogus ", ""}}},
		"only as `ecsctl run --secret git`": {rule("a.example", "Authorization", "git")},
		"a line break":                      {rule("a.example", "X", "plain")},
		"more than 16KiB":                   {rule("a.example", "X", "long", "long", "long")},
		"at most 100":                       slices.Repeat([]codec.HeaderRule{rule("a.example", "X")}, 101),
		"more than 256KiB":                  large,
	} {
		_, err := v.submit(`"network":"hosts"`, rules...)
		v.want(err, want)
	}
}

// Whatever is stored, removed and submitted, a value with hosts is in no variable, and only in its own header for its own hosts.
func TestAValueWithHostsGoesNowhereElse(t *testing.T) {
	sent := 0
	for seed := range uint64(50) {
		v, r := newVault(t), rand.New(rand.NewPCG(seed, 0))
		pick := func(of ...string) string { return of[r.IntN(len(of))] }
		var jobs []*task.Task
		for step := range 40 {
			name, host, header := pick("A", "B"), pick("a.example", "b.example"), pick("X", "Y")
			switch r.IntN(5) {
			case 0:
				_ = v.set(name, "", state.Binding{})
			case 1:
				_ = v.set(name, fmt.Sprint("value", step, "."), state.Binding{})
			case 2:
				_ = v.set(name, fmt.Sprint("bound", step, " ", host, " ", header), state.Binding{Hosts: []string{host}, Header: header + ": Bearer {}"})
			default:
				rules := []codec.HeaderRule{rule(host, header, pick("A", "B"))}[:r.IntN(2)]
				if job, err := v.submit(`"network":"hosts","secrets":["`+name+`"]`, rules...); err == nil {
					job.Spec.Stored.Saved, jobs = true, append(jobs, job)
				}
			}
			for _, job := range jobs {
				env, headers, err := secrets.ForAttempt(v.box, v.stored(), job, nil, nil)
				if err != nil {
					continue
				}
				if use := job.Spec.StoredSecrets[0]; strings.Contains(env[0], "bound") || len(use.Hosts) > 0 && strings.Contains(env[0], "value") {
					t.Fatalf("seed %d: a task that has %+v gets %q", seed, use, env)
				}
				for host, h := range headers.ByHost {
					for header, value := range h.Values {
						if strings.Contains(value, "bound") {
							sent++
							v.want(value, " "+host+" "+header)
						}
					}
				}
			}
		}
	}
	if sent == 0 {
		t.Error("no task has got a header")
	}
}

func TestAValueOpensOnlyForItsOwnerAndName(t *testing.T) {
	v := newVault(t)
	v.want(v.set("API", "1", bearer), "nil")
	copied := state.SetSecret{Secret: state.Secret{Owner: "team", Name: "copy", Sealed: v.stored().Find("team", "API").Sealed}}
	entry, _ := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(copied, time.Now())}})
	_, _ = v.store.Apply(9, entry)
	job, _ := v.submit(`"secrets":["copy"]`)
	v.want(v.attempt(job), "could not be decrypted")
}
