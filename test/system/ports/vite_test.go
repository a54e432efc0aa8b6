//go:build full

package ports

import (
	"fmt"
	"syscall"
	"testing"

	harness "ecs/test/harness/cluster"
)

const vitePort = 5173

// vitePage notes when Vite's WebSocket is connected, because Vite does not repeat the changes that a page has missed.
const vitePage = `<!doctype html><link rel="icon" href="data:,"><h1></h1><script type="module" src="/main.js"></script>
<script>console.debug = (text) => { window.connected ||= text === '[vite] connected.' }</script>`

func viteScript(heading string) string {
	return fmt.Sprintf("document.querySelector('h1').textContent = %q", heading)
}

// checkVite runs Vite's development server without any configuration.
func (s *stage) checkVite(t *testing.T) {
	files := map[string]string{"index.html": vitePage, "main.js": viteScript("first")}
	box := s.start(t, nodeTask(files, "/node_modules/vite/bin/vite.js"), vitePort)
	b := s.browser(t)
	change := func(heading string) {
		must(t, box.WriteFile(t.Context(), "/app/main.js", []byte(viteScript(heading))))
	}
	shows := func(heading string) {
		t.Helper()
		b.Until("the page is connected and shows "+heading, fmt.Sprintf("window.connected && document.querySelector('h1').textContent === %q", heading))
		b.Until("it has come over "+s.protocol, fmt.Sprintf("performance.getEntriesByType('navigation')[0].nextHopProtocol === %q", s.protocol))
	}
	b.Open(box.URL)
	shows("first")
	change("second")
	shows("second")
	b.Calm()

	// Vite loads its page again after a lost connection, which proves that the killed node was the one in use.
	b.Until("the page is marked", "window.beforeTheKill = true")
	harness.Signal(t, s.inUse.PID, syscall.SIGKILL)
	b.Until("the page has connected again", "!window.beforeTheKill && window.connected")
	change("third")
	shows("third")
}
