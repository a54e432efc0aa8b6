package e2b_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ecs/control/api/e2b/lifecycle"
	"ecs/control/cluster/settings"
	"ecs/control/sandbox/tunnel"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/test/fake/apitest"
)

func newE2BWorld(t *testing.T, keys ...access.Key) *apitest.E2BWorld {
	return apitest.NewE2BWorldWith(t, func(*apitest.Config) {}, keys...)
}

func TestAnAccessTokenOpensOneSandboxUntilItsKeyEnds(t *testing.T) {
	w := newE2BWorld(t, access.Key{ID: "ann"}, access.Key{ID: "olga", Role: access.Operate}, access.Key{ID: "saver", Role: access.Backup})
	first, enter := w.Create("ann", `{}`)
	second, _ := w.Create("ann", `{}`)
	w.Want(204, "", "GET", "/health", "", enter...)
	w.Want(401, "access token", "GET", "/health", "", "E2b-Sandbox-Id", string(second.ID), enter[2], enter[3])
	w.Want(401, "access token", "GET", "/health", "", append(apitest.E2BKey("ann"), enter[:2]...)...)
	w.Want(401, `"unauthenticated"`, "POST", "/process.Process/List", "{}", enter[:2]...)
	w.Want(401, "ecsctl e2b env", "DELETE", "/sandboxes/"+string(first.ID), "", enter[2:]...)
	w.Want(501, "this call into a sandbox", "DELETE", "/sandboxes/"+string(first.ID), "", enter...)
	w.Want(501, "this call into a sandbox", "GET", "/v2/tasks", "", enter...)

	w.Want(404, "was not found", "GET", "/sandboxes/"+string(first.ID), "", apitest.E2BKey("olga")...)
	w.Want(404, "was not found", "DELETE", "/sandboxes/"+string(first.ID), "", apitest.E2BKey("olga")...)
	w.Want(200, "[]", "GET", "/v2/sandboxes", "", apitest.E2BKey("olga")...)
	w.Want(403, "needs the role run", "POST", "/v2/sandboxes", "{}", apitest.E2BKey("saver")...)

	w.Apply(state.RevokeKey{ID: "ann"})
	w.Want(401, "revoked", "GET", "/health", "", enter...)
}

func TestTheAddressOfTheClusterMayEndWithASlash(t *testing.T) {
	w := newE2BWorld(t, access.Key{ID: "ann"})
	_, enter := w.Create("ann", `{}`)
	w.Want(200, "", "GET", "//files?path=/f", "", enter...)
}

func TestTextThatJSONWouldChangeIsRefused(t *testing.T) {
	w := newE2BWorld(t, access.Key{ID: "ann"})
	_, enter := w.Create("ann", `{"envVars":{"A":"\ud83d\ude00\ufffd"}}`)
	unary := append([]string{"Content-Type", "application/json"}, enter...)
	for _, text := range []string{"\xe4", `\ud83d`} {
		w.Want(400, "envVars contains bytes", "POST", "/v2/sandboxes", `{"envVars":{"A":"`+text+`"}}`, apitest.E2BKey("ann")...)
		w.Want(400, "not UTF-8", "POST", "/filesystem.Filesystem/MakeDir", `{"path":"/`+text+`"}`, unary...)
	}
}

func TestASandboxGetsWhatItsCeilingsPermit(t *testing.T) {
	w := newE2BWorld(t, access.Key{ID: "free"}, access.Key{ID: "ann",
		Ceilings: access.Ceilings{Run: 2 * time.Minute, Memory: 100 << 20, Networks: []string{"none"}, Capabilities: []string{"CHOWN", "SYS_ADMIN"}}})
	free, _ := w.Create("free", `{"envVars":{"TOKEN":"hunter2"}}`)
	if s := free.Spec; s.Image != settings.DefaultE2B().Image || !s.DefaultCaps || s.Network != task.NetworkEgress || s.Timeouts.Total != lifecycle.DefaultTimeout || len(s.Env) > 0 {
		t.Errorf("without ceilings: %+v", s)
	}
	fitted, _ := w.Create("ann", `{}`)
	if s := fitted.Spec; s.DefaultCaps || !slices.Equal(s.CapAdd, []string{"CHOWN"}) || s.Network != task.NetworkNone ||
		s.Resources.Memory != 100<<20 || s.Timeouts.Total != 2*time.Minute {
		t.Errorf("with ceilings: %+v", s)
	}
	ann := apitest.E2BKey("ann")
	w.Want(403, "--networks", "POST", "/v2/sandboxes", `{"allow_internet_access":true}`, ann...)
	w.Want(403, "--max-run", "POST", "/v2/sandboxes", `{"timeout":121}`, ann...)
	w.Want(403, "--max-run", "POST", "/sandboxes/"+string(fitted.ID)+"/timeout", `{"timeout":600}`, ann...)
	w.Want(200, "envdAccessToken", "POST", "/sandboxes/"+string(fitted.ID)+"/connect", `{"timeout":600}`, ann...)
	if offline, _ := w.Create("free", `{"allowInternetAccess":false}`); offline.Spec.Network != task.NetworkNone {
		t.Errorf("a sandbox without internet has the network %s", offline.Spec.Network)
	}
	w.Want(400, "metadata", "POST", "/v2/sandboxes", `{"metadata":{"a b":""}}`, ann...)

	w.Finish(fitted.Live().AttemptID(fitted.ID), task.Result{Outcome: task.Exited}) // it has all memory of its key
	w.Want(201, `"allowInternetAccess":false`, "POST", "/sandboxes", `{"allow_internet_access":true}`, ann...)

	if short, _ := w.Create("free", `{"timeout":5}`); time.Until(short.Deadline()) > 5*time.Second {
		t.Errorf("the deadline is %v", short.Deadline())
	}
}

func TestCallsIntoASandboxAreAuditedAndReportALostMachine(t *testing.T) {
	w := newE2BWorld(t, access.Key{ID: "ann"})
	box, enter := w.Create("ann", `{}`)
	start := `{"process":{"cmd":"login","args":["hunter2"]}}`
	start = "\x00\x00\x00\x00" + string(rune(len(start))) + start
	streaming := append([]string{"Content-Type", "application/connect+json", "Authorization", apitest.Basic("root", "")}, enter...)
	w.Want(200, `"exited":true`, "POST", "/process.Process/Start", start, streaming...)
	w.Want(200, "", "GET", "/files?path=/etc/shadow", "", enter...)
	all := w.Audit.All(t, 5)
	for action, field := range map[string]string{"/v2/sandboxes": "image", "/process.Process/Start": "argv_hash", "/files": "file"} {
		if !slices.ContainsFunc(all, func(r map[string]any) bool {
			return r["action"] == action && r["who"] == "ann" && r["task"] == string(box.ID) && r[field] != nil
		}) {
			t.Errorf("no record of %s has %s: %v", action, field, all)
		}
	}

	w.Finish(box.Live().AttemptID(box.ID), task.Result{Outcome: task.NodeLost})
	const lost = "was not found: the task's machine was lost"
	w.Want(502, lost, "GET", "/health", "", enter...)
	w.Want(200, lost, "POST", "/process.Process/Start", start, streaming...)
	w.Want(404, lost, "GET", "/sandboxes/"+string(box.ID), "", apitest.E2BKey("ann")...)
}

// away is a fake helper that breaks the stream of a started command, and also the next few calls,
// as many as failures says. The call after those reports that the command has ended.
type away struct {
	failures atomic.Int32
	forgets  bool // it has discarded the command's output by then
}

func (a *away) Tunnel(context.Context, *task.Task) (io.ReadWriteCloser, error) {
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		conn := sandbox.NewConn(far)
		switch q, _ := conn.Request(); {
		case q.Op == sandbox.OpStart:
			_ = conn.SendReply(sandbox.Reply{Status: &apitest.RunningCommand})
		case a.failures.Add(-1) < 0:
			_ = conn.SendReply(sandbox.Reply{Status: &apitest.RunningCommand})
			if !a.forgets {
				_ = conn.SendOutput(0, 0, []byte("hello\n"))
				_ = conn.SendOutput(1, 0, []byte("!"))
			}
			_ = conn.SendReply(sandbox.Reply{Status: &apitest.EndedCommand})
		}
	}()
	return near, nil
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
	w := apitest.NewE2BWorldWith(t, func(c *apitest.Config) {
		c.Tunnels, c.CallLimits = helper, tunnel.Limits{Reply: time.Minute, Verdict: time.Millisecond}
	}, access.Key{ID: "ann"})
	_, enter := w.Create("ann", `{}`)
	start := `{"process":{"cmd":"true"}}`
	w.Want(200, want, "POST", "/process.Process/Start", "\x00\x00\x00\x00"+string(rune(len(start)))+start,
		append([]string{"Content-Type", "application/connect+json"}, enter...)...)
}

// E2B's SDK sends a whole file before it reads the response.
func TestAnUploadOverTheLimitOfItsKeyIsReadBeforeItIsRefused(t *testing.T) {
	w := newE2BWorld(t, access.Key{ID: "ann", Limits: access.Limits{Concurrency: 1}})
	_, enter := w.Create("ann", `{}`)
	const size = 20 << 20
	begin := func(path, header string) net.Conn {
		conn, err := net.Dial("tcp", strings.TrimPrefix(w.URL, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		for pair := range slices.Chunk(enter, 2) {
			header += "\r\n" + pair[0] + ": " + pair[1]
		}
		fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: ecs\r\n%s\r\n\r\n", path, header)
		return conn
	}
	status := func(conn net.Conn) string {
		line, _ := bufio.NewReader(conn).ReadString('\n')
		return line
	}
	apitest.Eventually(t, "a call uses up the limit", func() bool {
		return strings.Contains(status(begin("/filesystem.Filesystem/Stat", "Content-Length: 2\r\nExpect: 100-continue")), " 100 ")
	})
	upload := begin("/files?path=/f", fmt.Sprint("Content-Length: ", size))
	_, err := upload.Write(make([]byte, size))
	if got := status(upload); err != nil || !strings.Contains(got, " 429 ") {
		t.Errorf("got %q after sending with the error %v, want 429 and no error", got, err)
	}
}
