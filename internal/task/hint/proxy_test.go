package hint

import (
	"strings"
	"testing"

	"ecs/internal/task"
)

func TestAProxyIsReportedOnlyIfItHidesAHostWithHeaders(t *testing.T) {
	token := task.SecretUse{Variable: "TOKEN", Hosts: []string{"api.a.test", "b.test"}}
	withEnv := func(env ...string) task.Spec { return task.Spec{StoredSecrets: []task.SecretUse{token}, Env: env} }
	for _, c := range []struct {
		spec task.Spec
		want string
	}{
		{withEnv("all_proxy=p"), "api.a.test,b.test that follow all_proxy"},
		{withEnv("HTTPS_PROXY=p", "no_proxy=.A.test:443, ab.test,"), "to b.test that"},
		{withEnv("HTTPS_PROXY=p", "NO_PROXY=pi.a.test,b.test"), "to api.a.test that"},
		{withEnv("HTTPS_PROXY=p", "NO_PROXY=a.test, b.test"), ""},
		{withEnv("HTTPS_PROXY=p", "NO_PROXY=*"), ""},
		{withEnv("HTTPS_PROXY=", "TRUST_PROXY=1"), ""},
		{task.Spec{Env: []string{"HTTPS_PROXY=p"}, StoredSecrets: []task.SecretUse{{Variable: "TOKEN"}}}, ""},
		{task.Spec{StoredSecrets: []task.SecretUse{token, {Variable: "HTTP_PROXY"}}}, "HTTP_PROXY"},
		{task.Spec{HeaderRules: []task.HeaderRule{{Host: "*.c.test"}}, SecretEnvNames: []string{"https_proxy"}}, "*.c.test"},
	} {
		if got := ForProxy(&c.spec); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%q: got %q, want %q", c.spec.Env, got, c.want)
		}
	}
}
