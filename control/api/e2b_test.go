package api

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ecs/control/api/e2b"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/internal/telemetry"
)

// agreeing is a helper in whose container every file is empty, and every command ends at once.
type agreeing struct{}

func (agreeing) Sandbox(*task.Task) sandbox.Client {
	return sandbox.Client{Open: func(context.Context) (io.ReadWriteCloser, error) {
		near, far := net.Pipe()
		go func() {
			defer far.Close()
			conn := sandbox.NewConn(far)
			q, _ := conn.Request()
			reply := sandbox.Reply{Entry: &sandbox.Entry{Path: q.Place.Path}}
			if q.Op == sandbox.OpStart {
				reply.Status = &sandbox.Status{PID: 7, Exit: &sandbox.Exit{}}
				_ = conn.SendReply(reply)
			}
			_ = conn.SendReply(reply)
			_ = conn.CloseWrite()
		}()
		return near, nil
	}}
}

// starting runs each task as soon as it is submitted.
type starting struct{ *world }

func (s starting) Submit(ctx context.Context, t *task.Task, quota int) (*task.Task, bool, error) {
	t, existed, err := s.world.Submit(ctx, t, quota)
	if err == nil && !existed {
		s.start(t.ID)
	}
	return t, existed, err
}

// e2bWorld is a world for E2B's clients, whose calls openapi.yaml does not describe.
type e2bWorld struct {
	*world
	audit records
}

func newE2BWorld(t *testing.T, keys ...access.Key) *e2bWorld {
	return newE2BWorldWith(t, func(*Config) {}, keys...)
}

func newE2BWorldWith(t *testing.T, change func(*Config), keys ...access.Key) *e2bWorld {
	w := &e2bWorld{}
	var put func(access.Key) []string
	w.world, put = keyWorld(t, func(c *Config) {
		c.Tasks, c.Tunnels, c.Audit = starting{c.Reader.(*world)}, agreeing{}, telemetry.NewAudit(&w.audit)
		change(c)
	})
	w.apply(state.Register{Node: task.Node{ID: "a1", OutputAddr: "a1:1", Capacity: task.Capacity{MilliCPU: 64000, Memory: 64 << 30},
		Attributes: map[string]string{task.AttributeExec: "true", task.AttributeEgress: "true"}}})
	for _, k := range keys {
		put(k)
	}
	return w
}

// want makes a request, and checks its status and a part of its answer.
func (w *e2bWorld) want(status int, part, method, path, body string, header ...string) []byte {
	w.t.Helper()
	r, _ := http.NewRequest(method, w.url+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	for pair := range slices.Chunk(header, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	a, err := http.DefaultClient.Do(r)
	if err != nil {
		w.t.Fatal(err)
	}
	defer a.Body.Close()
	got, err := io.ReadAll(a.Body)
	if err != nil || a.StatusCode != status || !strings.Contains(string(got), part) {
		w.t.Fatalf("%s %s: got %d %s %v, want %d with %q", method, path, a.StatusCode, got, err, status, part)
	}
	return got
}

func e2bKey(id string) []string {
	return []string{e2b.HeaderKey, "e2b_" + hex.EncodeToString([]byte(id+":secret"))}
}

// create returns a new sandbox, and the headers that enter it.
func (w *e2bWorld) create(key, body string) (*task.Task, []string) {
	w.t.Helper()
	var made struct{ SandboxID, EnvdAccessToken string }
	if err := json.Unmarshal(w.want(201, "", "POST", "/v2/sandboxes", body, e2bKey(key)...), &made); err != nil {
		w.t.Fatal(err)
	}
	return w.Snapshot().Task(task.ID(made.SandboxID)), []string{e2b.HeaderSandbox, made.SandboxID, e2b.HeaderToken, made.EnvdAccessToken}
}

func TestAnAccessTokenOpensOneSandboxUntilItsKeyEnds(t *testing.T) {
	w := newE2BWorld(t, access.Key{ID: "ann"}, access.Key{ID: "olga", Role: access.Operate}, access.Key{ID: "saver", Role: access.Backup})
	first, enter := w.create("ann", `{}`)
	second, _ := w.create("ann", `{}`)
	w.want(204, "", "GET", "/health", "", enter...)
	w.want(401, "access token", "GET", "/health", "", e2b.HeaderSandbox, string(second.ID), enter[2], enter[3])
	w.want(401, "access token", "GET", "/health", "", append(e2bKey("ann"), enter[:2]...)...)
	w.want(401, `"unauthenticated"`, "POST", "/process.Process/List", "{}", enter[:2]...)
	w.want(401, "ecsctl e2b env", "DELETE", "/sandboxes/"+string(first.ID), "", enter[2:]...)
	w.want(501, "this call into a sandbox", "DELETE", "/sandboxes/"+string(first.ID), "", enter...)
	w.want(501, "this call into a sandbox", "GET", "/v2/tasks", "", enter...)

	w.want(404, "was not found", "GET", "/sandboxes/"+string(first.ID), "", e2bKey("olga")...)
	w.want(404, "was not found", "DELETE", "/sandboxes/"+string(first.ID), "", e2bKey("olga")...)
	w.want(200, "[]", "GET", "/v2/sandboxes", "", e2bKey("olga")...)
	w.want(403, "needs the role run", "POST", "/v2/sandboxes", "{}", e2bKey("saver")...)

	w.apply(state.RevokeKey{ID: "ann"})
	w.want(401, "revoked", "GET", "/health", "", enter...)
}

func TestASandboxGetsWhatItsCeilingsPermit(t *testing.T) {
	w := newE2BWorld(t, access.Key{ID: "free"}, access.Key{ID: "ann",
		Ceilings: access.Ceilings{Run: 2 * time.Minute, Memory: 100 << 20, Networks: []string{"none"}, Capabilities: []string{"CHOWN", "SYS_ADMIN"}}})
	free, _ := w.create("free", `{"envVars":{"TOKEN":"hunter2"}}`)
	if s := free.Spec; s.Image != DefaultE2B().Image || !s.DefaultCaps || s.Network != task.NetworkEgress || s.Timeouts.Total != e2b.DefaultTimeout || len(s.Env) > 0 {
		t.Errorf("without ceilings: %+v", s)
	}
	fitted, _ := w.create("ann", `{}`)
	if s := fitted.Spec; s.DefaultCaps || !slices.Equal(s.CapAdd, []string{"CHOWN"}) || s.Network != task.NetworkNone ||
		s.Resources.Memory != 100<<20 || s.Timeouts.Total != 2*time.Minute {
		t.Errorf("with ceilings: %+v", s)
	}
	ann := e2bKey("ann")
	w.want(403, "--networks", "POST", "/v2/sandboxes", `{"allow_internet_access":true}`, ann...)
	w.want(403, "--max-run", "POST", "/v2/sandboxes", `{"timeout":121}`, ann...)
	w.want(403, "--max-run", "POST", "/sandboxes/"+string(fitted.ID)+"/timeout", `{"timeout":600}`, ann...)
	w.want(200, "envdAccessToken", "POST", "/sandboxes/"+string(fitted.ID)+"/connect", `{"timeout":600}`, ann...)
	if offline, _ := w.create("free", `{"allowInternetAccess":false}`); offline.Spec.Network != task.NetworkNone {
		t.Errorf("a sandbox without internet has the network %s", offline.Spec.Network)
	}
	w.want(400, "metadata", "POST", "/v2/sandboxes", `{"metadata":{"a b":""}}`, ann...)

	w.finish(fitted.Live().AttemptID(fitted.ID), task.Result{Outcome: task.Exited}) // it has all memory of its key
	w.want(201, `"allowInternetAccess":false`, "POST", "/sandboxes", `{"allow_internet_access":true}`, ann...)

	if short, _ := w.create("free", `{"timeout":5}`); time.Until(short.Deadline()) > 5*time.Second {
		t.Errorf("the deadline is %v", short.Deadline())
	}
}

func TestCallsIntoASandboxAreAuditedAndReportALostMachine(t *testing.T) {
	w := newE2BWorld(t, access.Key{ID: "ann"})
	box, enter := w.create("ann", `{}`)
	start := `{"process":{"cmd":"login","args":["hunter2"]}}`
	start = "\x00\x00\x00\x00" + string(rune(len(start))) + start
	streaming := append([]string{"Content-Type", "application/connect+json", "Authorization", basic("root", "")}, enter...)
	w.want(200, `"exited":true`, "POST", "/process.Process/Start", start, streaming...)
	w.want(200, "", "GET", "/files?path=/etc/shadow", "", enter...)
	all := w.audit.all(t, 5)
	for action, field := range map[string]string{"/v2/sandboxes": "image", "/process.Process/Start": "argv_hash", "/files": "file"} {
		if !slices.ContainsFunc(all, func(r map[string]any) bool {
			return r["action"] == action && r["who"] == "ann" && r["task"] == string(box.ID) && r[field] != nil
		}) {
			t.Errorf("no record of %s has %s: %v", action, field, all)
		}
	}

	w.finish(box.Live().AttemptID(box.ID), task.Result{Outcome: task.NodeLost})
	const lost = "was not found: the task's machine was lost"
	w.want(502, lost, "GET", "/health", "", enter...)
	w.want(200, lost, "POST", "/process.Process/Start", start, streaming...)
	w.want(404, lost, "GET", "/sandboxes/"+string(box.ID), "", e2bKey("ann")...)
}

func TestTheSettingsForE2BAreChecked(t *testing.T) {
	s := DefaultE2B()
	if err := s.Check(); err != nil {
		t.Error(err)
	}
	if s.Isolation = "vm"; s.Check() == nil {
		t.Error("an unknown isolation is accepted")
	}
}

// A stream is refused with the status 200. Callers without a token must still be unable to fill the disk with log lines.
func TestRefusedStreamsAreSampledInTheLog(t *testing.T) {
	ring := telemetry.NewRing(io.Discard, 0)
	w := &e2bWorld{world: newWorld(t, func(c *Config) { c.Log = telemetry.NewLogger(ring, slog.LevelInfo) })}
	for range 2 * refusedBurst {
		w.want(200, "unauthenticated", "POST", "/process.Process/Start", "\x00\x00\x00\x00\x02{}",
			"Content-Type", "application/connect+json", e2b.HeaderSandbox, "none", e2b.HeaderToken, "wrong")
	}
	if lines := len(ring.Lines("")); lines < refusedBurst-1 || lines > refusedBurst*3/2 {
		t.Errorf("got %d lines, want about %d", lines, refusedBurst)
	}
}

// away is a fake helper that breaks the stream of a started command, and also the next few calls,
// as many as failures says. The call after those reports that the command has ended.
type away struct {
	failures atomic.Int32
	forgets  bool // it has discarded the command's output by then
}

func (a *away) Sandbox(*task.Task) sandbox.Client {
	return sandbox.Client{Open: func(context.Context) (io.ReadWriteCloser, error) {
		near, far := net.Pipe()
		go func() {
			defer far.Close()
			conn := sandbox.NewConn(far)
			switch q, _ := conn.Request(); {
			case q.Op == sandbox.OpStart:
				_ = conn.SendReply(sandbox.Reply{Status: &runningCommand})
			case a.failures.Add(-1) < 0:
				_ = conn.SendReply(sandbox.Reply{Status: &runningCommand})
				if !a.forgets {
					_ = conn.SendOutput(0, 0, []byte("hello\n"))
					_ = conn.SendOutput(1, 0, []byte("!"))
				}
				_ = conn.SendReply(sandbox.Reply{Status: &endedCommand})
			}
		}()
		return near, nil
	}}
}

func TestAStreamOutlastsAttemptsThatFailAtOnce(t *testing.T) {
	helper := new(away)
	helper.failures.Store(4)
	startThrough(t, helper, `"exitCode":3`)
}

func TestAStreamReportsThatTheEndOfTheOutputWasLost(t *testing.T) {
	startThrough(t, &away{forgets: true}, `"data_loss"`)
}

// startThrough starts a command through the helper, and expects a text in the stream of its events.
func startThrough(t *testing.T, helper *away, want string) {
	t.Helper()
	w := newE2BWorldWith(t, func(c *Config) {
		c.Tunnels, c.callLimits = helper, callLimits{reply: time.Minute, verdict: time.Millisecond}
	}, access.Key{ID: "ann"})
	_, enter := w.create("ann", `{}`)
	start := `{"process":{"cmd":"true"}}`
	w.want(200, want, "POST", "/process.Process/Start", "\x00\x00\x00\x00"+string(rune(len(start)))+start,
		append([]string{"Content-Type", "application/connect+json"}, enter...)...)
}
