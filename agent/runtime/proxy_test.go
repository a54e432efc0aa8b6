package runtime

import "testing"

func TestOnlyTheEngineReachesRegistriesIfOnlyItKnowsTheProxysPassword(t *testing.T) {
	variables := []string{"HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy"}
	for _, name := range variables {
		t.Setenv(name, "")
	}
	open := PullSettings{HTTPSProxy: "http://proxy.test:3128"}
	withPassword := PullSettings{HTTPSProxy: "http://xxxxx:xxxxx@proxy.test:3128"}
	if open.OnlyEngineReaches() {
		t.Error("a proxy without a password: got true")
	}
	if !withPassword.OnlyEngineReaches() {
		t.Error("a proxy with a password: got false")
	}
	for _, name := range variables {
		t.Setenv(name, "http://user:password@proxy.test:3128")
		if withPassword.OnlyEngineReaches() {
			t.Errorf("with %s for the agent: got true", name)
		}
		t.Setenv(name, "")
	}
}
