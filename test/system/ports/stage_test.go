//go:build full

package ports

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/images"
)

const (
	serverPort = 8000
	team       = "builders"
)

// stage is a cluster behind haproxy, and a user of it.
type stage struct {
	*web
	endpoint    string
	protocol    string       // as the browser names it
	inUse       harness.Node // gets all connections while it lives
	admin, user *api.Client
	key         *api.Key // of user
}

// belowLocalhost uses a cluster as it is after `ecsctl dev up`.
func belowLocalhost(t *testing.T, w *web, c *harness.Cluster) *stage {
	s := &stage{web: w, protocol: "http/1.1"}
	s.begin(t, c, "http://localhost", "mode http")
	return s
}

// onDomain gives the cluster a certificate and a domain, on which browsers take all sandboxes for one site.
// haproxy passes TLS through, so the control nodes themselves speak HTTP/2.
func onDomain(t *testing.T, w *web, c *harness.Cluster) *stage {
	c.Reconfigure(t, fmt.Sprintf("tls_cert: %[1]s\ntls_key: %[1]s\n", w.pemFile))
	for _, endpoint := range c.Endpoints {
		w.await(t, strings.Replace(endpoint, "http://127.0.0.1", "https://"+apiDomain, 1)+"/docs")
	}
	s := &stage{web: w, protocol: "h2"}
	s.begin(t, c, "https://"+apiDomain, "mode tcp")
	s.set(t, "port_domain", portDomain)
	return s
}

func (s *stage) begin(t *testing.T, c *harness.Cluster, host, mode string) {
	settings := []string{mode, "timeout server 5m", "timeout tunnel 5m", "option redispatch 1", "retries 5"}
	for _, n := range c.Nodes {
		server := "server " + n.Name + " " + strings.TrimPrefix(n.HTTP, "http://") + " check inter 200ms"
		if n.Leader {
			s.inUse, settings = n, append(settings, server)
		} else if n.Role == "control" {
			settings = append(settings, server+" backup")
		}
	}
	s.endpoint = fmt.Sprint(host, ":", harness.HAProxy(t, settings...))
	s.admin = s.client(t, c.Key, c.Secret)
	s.key, s.user = s.newUser(t, api.RoleRun, team)
}

func (s *stage) client(t *testing.T, key, secret string) *api.Client {
	client, err := api.New([]string{s.endpoint}, key, secret, api.WithTransport(s.transport), api.WithPatience(patience))
	must(t, err)
	t.Cleanup(client.Close)
	return client
}

func (s *stage) newUser(t *testing.T, role, team string) (*api.Key, *api.Client) {
	key, err := s.admin.MakeKey(t.Context(), api.KeyRequest{Role: role, Team: team})
	must(t, err)
	return key, s.client(t, key.ID, key.Secret)
}

func (s *stage) set(t *testing.T, name, value string) {
	_, err := s.admin.ChangeSettings(t.Context(), map[string]*string{name: &value})
	must(t, err)
}

// nodeTask asks for a sandbox without a network that runs Node.js in /app.
func nodeTask(files map[string]string, args ...string) api.TaskRequest {
	r := api.TaskRequest{Image: images.Node, Pull: "never", Network: "none", Exec: true, Workdir: "/app", Command: append([]string{"node"}, args...),
		Resources: api.Resources{CPU: 1000, Memory: 384 << 20}, Lease: api.Duration(patience), Timeouts: api.Timeouts{Run: api.Duration(30 * time.Minute)}}
	for name, text := range files {
		r.Files = append(r.Files, api.File{Path: filepath.Join(r.Workdir, name), Content: api.Content{Data: text}})
	}
	return r
}

// serverTask asks for a sandbox that runs server.mjs.
func serverTask(t *testing.T, publicPorts ...int) api.TaskRequest {
	files := map[string]string{}
	for _, name := range []string{"server.mjs", "page.mjs"} {
		text, err := os.ReadFile(name)
		must(t, err)
		files[name] = string(text)
	}
	r := nodeTask(files, "server.mjs", fmt.Sprint(serverPort))
	r.PublicPorts = publicPorts
	return r
}

// sandbox is a sandbox with a link to its web server.
type sandbox struct {
	*api.Sandbox
	*api.PortLink
}

func (s *stage) serve(t *testing.T) sandbox { return s.start(t, serverTask(t), serverPort) }

// start returns a sandbox whose server answers.
func (s *stage) start(t *testing.T, r api.TaskRequest, port int) sandbox {
	task, err := s.user.Submit(t.Context(), r, api.SubmitOptions{})
	must(t, err)
	box := s.user.Sandbox(task.ID) // it ends with the cluster
	link, err := box.Link(t.Context(), port, time.Hour)
	must(t, err)
	s.await(t, link.URL)
	return sandbox{box, link}
}

// await waits until an address answers with 200.
func (w *web) await(t *testing.T, address string) {
	t.Helper()
	var status int
	var body string
	defer func() {
		if status != http.StatusOK {
			t.Logf("the last answer: %d %s", status, body)
		}
	}()
	harness.Within(t, patience, address+" answers", func() bool {
		status, body = w.get(address)
		return status == http.StatusOK
	})
}
