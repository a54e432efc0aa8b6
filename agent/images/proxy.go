package images

import (
	"errors"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/net/http/httpproxy"

	"ecs/agent/runtime"
)

// proxyOf returns the proxy for registries: that of the agent's environment, or else that of the engine.
func proxyOf(engine runtime.PullSettings) func(*http.Request) (*url.URL, error) {
	settings := httpproxy.FromEnvironment()
	if !hasOwnProxy() && !hasProxyLogin(engine) {
		settings = &httpproxy.Config{HTTPProxy: engine.HTTPProxy, HTTPSProxy: engine.HTTPSProxy, NoProxy: engine.NoProxy}
	}
	choose := settings.ProxyFunc()
	return func(req *http.Request) (*url.URL, error) {
		if err := refuseReserved(req.Context(), "", net.JoinHostPort(req.URL.Hostname(), "0"), nil); errors.Is(err, errReserved) {
			return nil, err // the dialer would see only the proxy's address
		}
		return choose(req.URL)
	}
}

func hasOwnProxy() bool {
	own := httpproxy.FromEnvironment()
	return own.HTTPProxy != "" || own.HTTPSProxy != ""
}

func hasProxyLogin(engine runtime.PullSettings) bool {
	return strings.Contains(engine.HTTPProxy+engine.HTTPSProxy, "@")
}

// onlyEngineReaches reports whether the engine has settings for a registry that the agent cannot follow, so that it has to
// download the layers: the login of a proxy, which it does not tell, or a hosts.toml of containerd.
func onlyEngineReaches(engine runtime.PullSettings, registry string) bool {
	if hasProxyLogin(engine) && !hasOwnProxy() {
		return true
	}
	dirs := []string{registry, strings.Replace(registry, ":", "_", 1) + "_", "_default"}
	return engine.CertsDir != "" && slices.ContainsFunc(dirs, func(dir string) bool {
		_, err := os.Stat(filepath.Join(engine.CertsDir, dir, "hosts.toml"))
		return err == nil
	})
}
