//go:build full

package ports

import (
	"net/http"
	"strings"
	"sync"
	"testing"

	harness "ecs/test/harness/cluster"
)

// smallServer lets only five connections wait to be accepted, as `python -m http.server` does.
const smallServer = `import http.server, os, socket, struct
class Handler(http.server.SimpleHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/crash":
            self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            os._exit(1)
        super().do_GET()
http.server.ThreadingHTTPServer(("localhost", 8000), Handler).serve_forever()
`

func (s *stage) checkSmallServer(t *testing.T) {
	r := nodeTask(map[string]string{"server.py": smallServer})
	r.Image, r.Command = harness.Debian(t), []string{"sh", "-c", "python3 server.py; sleep infinity"}
	box := s.start(t, r, 8000)
	var burst sync.WaitGroup
	for range 200 {
		burst.Go(func() {
			if status, body := s.get(box.URL); status != http.StatusOK {
				t.Errorf("a request of the burst got %d %s", status, body)
			}
		})
	}
	burst.Wait()
	if status, body := s.get(box.URL + "crash"); status != http.StatusBadGateway || strings.Contains(body, "machine") {
		t.Errorf("the crash of the server gives %d %s", status, body)
	}
}
