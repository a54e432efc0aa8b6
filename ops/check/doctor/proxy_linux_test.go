package doctor

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"ecs/proto/api"
)

func TestAnEngineWhoseProxyHasAPasswordIsReported(t *testing.T) {
	const withPassword = "http://xxxxx:xxxxx@proxy.test:3128"
	agentWith := func(environment string) map[string]string {
		return map[string]string{
			"proc/1/comm": "systemd\n", "proc/1/environ": "HTTPS_PROXY=http://other.test\x00",
			"proc/2/comm": "ecs-agent\n", "proc/2/environ": "HTTPS_PROXY=http://task.test\x00",
			"proc/2/status": "Name:\tecs-agent\nNSpid:\t2\t7\nNSpgid:\t2\t7\n",
			"proc/3/comm":   "ecs-agent\n", "proc/3/environ": environment,
			"proc/3/status": "Name:\tecs-agent\nNSpid:\t3\nNSpgid:\t3\n",
		}
	}
	for name, tt := range map[string]struct {
		proxy string
		files map[string]string
		want  string
	}{
		"an agent without a proxy": {withPassword, agentWith("NO_PROXY=a\x00HTTP_PROXY=\x00"), "the agent has no proxy"},
		"no running agent":         {withPassword, nil, "the agent may have no proxy"},
		"an agent with a proxy":    {withPassword, agentWith("A=b\x00https_proxy=http://u:p@proxy.test\x00"), ""},
		"no password":              {"http://proxy.test:3128", agentWith(""), ""},
	} {
		engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			json.NewEncoder(w).Encode(map[string]string{"HttpsProxy": tt.proxy})
		}))
		m := host(t, tt.files)
		m.Engine = "tcp://" + engine.Listener.Addr().String()
		found := m.engine(t.Context())
		engine.Close()
		aboutProxy := func(f Finding) bool { return strings.Contains(f.Remedy, "HTTPS_PROXY") }
		if tt.want != "" {
			want(t, name, found, Warning, tt.want)
		} else if slices.ContainsFunc(found, aboutProxy) {
			t.Errorf("%s: got %v, want nothing about a proxy", name, found)
		}
	}
}

func TestAgentsThatLeavePullsToTheEngineAreNamed(t *testing.T) {
	pulls := map[string]string{"engine_pulls": "true"}
	nodes := []api.Node{
		{Name: "a", Status: "ready"},
		{Name: "b", Status: "left", Attributes: pulls},
		{Name: "c", Status: "ready", Attributes: pulls},
	}
	want(t, "one of three", enginePulls(nodes), Warning, "on c, the agent has no proxy")
	if found := enginePulls(nodes[:2]); found != nil {
		t.Errorf("got %v, want nothing", found)
	}
}
