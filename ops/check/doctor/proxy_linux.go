package doctor

import (
	"os"
	"path/filepath"
	"strings"
)

// engineProxy warns if one of Docker Engine's proxies needs a password, unless the agent has a proxy of its own. The
// engine hides the password, but keeps the "@" in the proxy's URL.
func (m Machine) engineProxy(httpProxy, httpsProxy string) []Finding {
	if !strings.Contains(httpProxy+httpsProxy, "@") {
		return nil
	}
	environment, found := m.agentsEnvironment()
	if !found {
		return []Finding{layersLeak("the agent may have no proxy of its own (only root can tell, while the agent runs)")}
	}
	for variable := range strings.SplitSeq(environment, "\x00") {
		name, value, _ := strings.Cut(variable, "=")
		switch name {
		case "HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy":
			if value != "" {
				return nil
			}
		}
	}
	return []Finding{layersLeak("the agent has no proxy of its own")}
}

// agentsEnvironment returns the variables of the agent that runs on this machine, separated by null bytes.
func (m Machine) agentsEnvironment() (environment string, found bool) {
	processes, _ := os.ReadDir(filepath.Join("/", m.Root, "proc"))
	for _, p := range processes {
		dir := filepath.Join("proc", p.Name())
		name, _ := m.read(dir + "/comm")
		if name != "ecs-agent" {
			continue
		}
		// A task's program can have the same name, but it has an id for each level of nested PID namespaces.
		status, _ := m.read(dir + "/status")
		_, ids, _ := strings.Cut(status, "\nNSpid:")
		ids, _, _ = strings.Cut(ids, "\n")
		if len(strings.Fields(ids)) > 1 {
			continue
		}
		environment, err := m.read(dir + "/environ")
		return environment, err == nil
	}
	return "", false
}
