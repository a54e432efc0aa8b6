package runtime

import (
	"cmp"
	"os"
	"strings"
)

// OnlyEngineReaches reports whether the agent has to leave downloads from registries to the engine. That is so if the
// engine's proxy needs a password, which the engine does not reveal, and the agent's environment names no proxy.
func (s PullSettings) OnlyEngineReaches() bool {
	own := cmp.Or(os.Getenv("HTTPS_PROXY"), os.Getenv("https_proxy"), os.Getenv("HTTP_PROXY"), os.Getenv("http_proxy"))
	return own == "" && strings.Contains(s.HTTPProxy+s.HTTPSProxy, "@")
}
