//go:build full

package system

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	harness "ecs/test/harness/cluster"
)

// behindProxy starts haproxy in front of a control node, with more lines of settings. It returns the
// variable that makes ecsctl use it.
func (c *cluster) behindProxy(t *testing.T, settings string) string {
	t.Helper()
	_, address, _ := strings.Cut(c.Endpoints[0], "://")
	server := "server control " + address
	if c.CACert != "" {
		server += " ssl ca-file " + c.CACert
	}
	return fmt.Sprint("ECS_ENDPOINT=http://127.0.0.1:", harness.HAProxy(t, "mode http", server, settings))
}

func TestProxyThatDropsWebSocketsIsNamedAndNoTaskStays(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	for _, setting := range []string{"http-request del-header Upgrade", "http-request deny if { hdr(Upgrade) -m found }"} {
		s := c.Script(t, `echo hi | ecsctl run -i -l $GROUP $IMAGE cat; echo $?`, c.behindProxy(t, "timeout server 1m\n"+setting))
		s.Prints(t, "125\n")
		if !strings.Contains(s.Errors.String(), "a proxy") {
			t.Errorf("%s: got %q, want it to point to the proxy", setting, &s.Errors)
		}
		s.Leaves(t, true)
	}
}

func TestSilentTaskIsFollowedThroughAProxyThatCutsAnswers(t *testing.T) {
	t.Parallel()
	c := sharedCluster(t)
	proxy := c.behindProxy(t, "timeout server 500ms\ntimeout tunnel 500ms")
	const (
		task = `-l $GROUP $IMAGE sh -c 'echo a; sleep 8; cat; echo b; exit 3'`
		id   = ` $(ecsctl run -d ` + task + `)`
	)
	var scripts sync.WaitGroup
	for command, want := range map[string]string{
		`ecsctl run ` + task:                            "a\nb\n3\n",
		`{ sleep 7; echo in; } | ecsctl run -i ` + task: "a\nin\nb\n3\n",
		`ecsctl attach` + id:                            "a\nb\n3\n",
		`ecsctl logs -f` + id:                           "a\nb\n0\n",
		`ecsctl wait` + id:                              "3\n0\n",
	} {
		s := c.Script(t, command+`; echo $?`, proxy)
		scripts.Go(func() { s.Prints(t, want) })
	}
	scripts.Wait()
}
