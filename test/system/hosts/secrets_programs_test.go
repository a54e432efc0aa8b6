//go:build full

package hosts

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/internet"
)

// programs takes one sandbox through its life. None of its programs has a token or a setting.
func programs(t *testing.T, v vault) {
	b := v.openBare(t, withTokens("*.site.test"))
	b.addPip(t)
	b.put(t, "testdata/client.py", "/client.py")
	b.put(t, "testdata/client.js", "/client.js")
	b.prints(t, "^"+api.SecretPlaceholder+"\n$", "echo $TOKEN; cp /.ecs/ca.pem /first-ca.pem")
	b.authenticates(t, 1)
	t.Run("streams", func(t *testing.T) { b.streams(t, v) })
	t.Run("git push", func(t *testing.T) {
		// Git sends a pack of more than 1 MiB in chunks. Over HTTP/2, Debian 12's git hangs in about one such push of a hundred:
		// it has sent the whole pack, and waits for its own pipe instead of ending the request.
		b.prints(t, `\[new branch\]`, `git clone -q https://git.site.test/repo /pushed && cd /pushed && head -c 2M /dev/urandom >large && git add large &&
			git -c user.name=Test -c user.email=test@site.test commit -qm Second && git -c http.version=HTTP/1.1 push origin HEAD:refs/heads/pushed`)
		here(t, "env", "-i", "git", "-C", v.server.repos+"/repo", "cat-file", "-e", "pushed:large")
	})
	t.Run("new value", func(t *testing.T) {
		b.start(t, "connection", "python3 client.py until $WHO 'token 2' /tmp/connected")
		b.awaits(t, "connected", "ls /tmp")
		v.set(t, 2, "LOGIN", "TOKEN")
		if got, err := b.Wait(t.Context(), "connection"); err != nil || *got.ExitCode != 0 {
			t.Errorf("a connection that was open before the change: got %+v, %v", got, err)
		}
		b.authenticates(t, 2)
	})
	t.Run("restarted agent", func(t *testing.T) {
		b.outlivesItsAgent(t, v)
		b.authenticates(t, 2)
	})
	// OpenSandbox#1366 dropped the rules of a resumed sandbox without a word.
	t.Run("resume", func(t *testing.T) {
		_, err := b.Pause(t.Context())
		must(t, err)
		v.set(t, 3, "LOGIN", "TOKEN")
		_, err = b.Resume(t.Context(), 0)
		must(t, err)
		b.authenticates(t, 3)
	})
	t.Run("fork", func(t *testing.T) {
		forks, err := b.Fork(t.Context(), api.ForkRequest{})
		must(t, err)
		closedAtTheEnd(t, forks[0]).authenticates(t, 3)
		b.prints(t, "^token 3 ", "curl -sS $WHO")
	})
}

// authenticates checks that the requests of all programs arrive with the value of that number.
func (b box) authenticates(t *testing.T, number int) {
	t.Helper()
	one, two := fmt.Sprintf("^token %d HTTP/1.1\n$", number), fmt.Sprintf("^token %d HTTP/2.0\n$", number)
	either := fmt.Sprintf(`^token %d \S+\n$`, number)
	b.prints(t, fmt.Sprintf(`^token %d \S+\n1.1$`, number), "curl -sS --http1.1 -w %{http_version} $WHO")
	b.prints(t, fmt.Sprintf("^token %d HTTP/2.0\n2$", number), "curl -sS -w %{http_version} $WHO")
	b.prints(t, one, "curl -sS https://"+internet.OnlyHTTP1+"/whoami")
	b.prints(t, either, "wget -qO- $WHO")
	b.prints(t, either, "python3 client.py get $WHO")
	b.prints(t, either, "node client.js fetch $WHO")
	b.prints(t, two, "node client.js http2 $WHO")
	b.prints(t, "cloned\n$", fmt.Sprintf("rm -rf repo; git -c http.extraHeader='Expected-Number: %d' clone -q --single-branch https://git.site.test/repo && cat repo/README", number))
	b.prints(t, "brewed\n$", fmt.Sprintf("rm -rf tea*; python3 -m pip install --retries 0 --disable-pip-version-check --no-cache-dir --no-input "+
		"--index-url https://git.site.test/simple/%d --target . tea && python3 -m tea", number))
	// In OpenSandbox#1370 and azure-container-apps#1749 the authority changed, and programs that had read the old one failed.
	b.prints(t, either, "curl -sS --cacert /first-ca.pem $WHO")
}

// streams checks that nothing on the way holds back a part of an answer, or changes it. The server sends its second line
// only after the client has got the first.
func (b box) streams(t *testing.T, v vault) {
	const onFirstLine = ` | { read -r line && echo "$line" && curl -fsS $API/next && cat; }`
	for _, target := range []string{"--http1.1 $API", "--http2 $API", "https://" + internet.OnlyHTTP1} {
		b.prints(t, "^first\nsecond\n$", "curl -fsSN -m 20 "+target+"/events"+onFirstLine)
		b.prints(t, "^first\nsecond\n$", "curl -fsSN -m 20 "+target+"/events?sized"+onFirstLine)
		b.prints(t, "^first question\nsecond\n$", "curl -fsSN -m 20 -d ' question' "+target+"/events"+onFirstLine)
		b.prints(t, fmt.Sprintf("^(%x\n){2}$", sha256.Sum256(v.server.large)),
			fmt.Sprintf("curl -fsS -o /tmp/large %s/large && curl -fsS -T /tmp/large %[1]s/sum && curl -fsS -T - %[1]s/sum </tmp/large; rm /tmp/large", target))
	}
	b.prints(t, "^first question\nsecond\n$", "python3 client.py events $API")
	b.prints(t, "^first question\nsecond\n$", "node client.js events $API")
	// gRPC needs HTTP/2 in both directions at once, and trailers (docker/sbx-releases#574).
	b.prints(t, "^got 1\ngot 2\ngrpc-status 0 with te trailers\n$", "node client.js duplex $API")
}

// outlivesItsAgent kills the agent, and starts it while the leader cannot answer. The new agent has no values then, and must
// refuse requests instead of sending them without the header.
func (b box) outlivesItsAgent(t *testing.T, v vault) {
	// The program tells with files how far it is, because no call reaches it. curl exits with 7 while nothing listens.
	b.start(t, "tries", `while :; do curl -fsS --resolve api.site.test:443:$SITE $WHO >>/tmp/got 2>/tmp/said
		case $? in 0) ;; 7) touch /tmp/tried ;; *) [ -e /tmp/tried ] && mv /tmp/said /tmp/refused && exit ;; esac; sleep 0.05; done`)
	b.awaits(t, "token", "cat /tmp/got")
	container, control, agent := v.ContainerOf(t, b.ID()), v.Nodes[0], v.Agents()[0]
	harness.Signal(t, agent.PID, syscall.SIGKILL)
	harness.Within(t, 30*time.Second, "the program tries to connect", func() bool { return hasFile(container, "/tmp/tried") })
	func() {
		harness.Signal(t, control.PID, syscall.SIGSTOP)
		defer harness.Signal(t, control.PID, syscall.SIGCONT)
		v.Restart(t, agent)
		harness.Within(t, time.Minute, "the new agent refuses a request", func() bool { return hasFile(container, "/tmp/refused") })
	}()
	v.Back(t, agent)
	b.prints(t, `^token \d \S+\ncurl: \((22|35)\)`, "sort -u /tmp/got; cat /tmp/refused")
	if got := b.refusals(t); !slices.ContainsFunc(got, func(r string) bool { return strings.HasSuffix(r, api.RefusedNoSecret) }) {
		t.Errorf("got the refusals %q, want one for the missing secret", got)
	}
}

// otherRuntime repeats the essentials with the runtime that the other steps have not used.
func otherRuntime(t *testing.T, v vault) {
	other := harness.OtherRuntime()
	v.ReconfigureAgents(t, "runtime: "+other)
	harness.Within(t, time.Minute, "the node has the runtime "+other, func() bool {
		return (v.admin.ListNodes(t)[0].Attributes[task.AttributeDirect] != "") == (other == "direct")
	})
	b := v.openBare(t, withTokens("*.site.test"))
	const both = "curl -sS $WHO https://www.site.test/whoami"
	b.prints(t, `^token 1 \S+\nanonymous`, both)
	b.pauseAndResume(t)
	b.prints(t, `^token 1 \S+\nanonymous`, both)
}
