//go:build full

package system

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/internal/pki"
	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// credential is a request to the first control node that proves who sends it in one of the possible ways.
type credential struct {
	kind, method, target, body string
	header                     []string
	valid, revoked             int // the statuses before and after the revocation
}

// All credentials are in the snapshot of a control node, and their revocations are only in its log. The node
// applies its log only when it has a leader.
func TestARestartWithoutALeaderRevivesNoCredential(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--agents", "1", "--object-store", "file://"+t.TempDir())
	admin := c.Client(t)
	if _, err := admin.MakeKey(t.Context(), api.KeyRequest{Role: "admin"}); err != nil { // the last one cannot be revoked
		t.Fatal(err)
	}
	key, err := admin.MakeKey(t.Context(), api.KeyRequest{Role: "admin"})
	if err != nil {
		t.Fatal(err)
	}
	holder := &cluster{c.WithKey(key.ID, key.Secret)}
	credentials := holder.credentials(t)
	stolenNode, stolen := c.nodeCertificate(t)
	_, kept := c.nodeCertificate(t)
	c.snapshotFirstNode(t)
	for _, k := range credentials {
		if status, _, body := c.present(t, k); status != k.valid {
			t.Fatalf("%s, while it is valid: got %d %s, want %d", k.kind, status, body, k.valid)
		}
	}

	if _, err := admin.RevokeKey(t.Context(), key.ID); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.RevokeCertificate(t.Context(), api.RevocationRequest{Node: stolenNode, Force: true}); err != nil {
		t.Fatal(err)
	}
	harness.Within(t, 10*time.Second, "the first node has both revocations", func() bool { return !c.accepts(stolen) })
	controls := slices.Clone(c.Nodes[:3])
	for _, n := range controls {
		harness.Signal(t, n.PID, syscall.SIGKILL)
	}
	c.Restart(t, controls[0])
	harness.Within(t, 30*time.Second, "the node has read its snapshot", func() bool {
		answer, err := http.Get(controls[0].Health + "/readyz")
		if err != nil {
			return false
		}
		defer answer.Body.Close()
		text, _ := io.ReadAll(answer.Body)
		return strings.Contains(string(text), "not up to date yet") || strings.Contains(string(text), "of the 3 voting")
	})
	for _, k := range credentials {
		if status, _, body := c.present(t, k); status != http.StatusServiceUnavailable {
			t.Errorf("%s, without a leader: got %d %.200s, want 503", k.kind, status, body)
		}
	}
	if c.accepts(stolen) || !c.accepts(kept) {
		t.Errorf("without a leader, the revoked certificate is accepted: %v, and the other one: %v", c.accepts(stolen), c.accepts(kept))
	}

	c.Restart(t, controls[1])
	c.Restart(t, controls[2])
	c.awaitFirstNode(t)
	for _, k := range credentials {
		if status, _, body := c.present(t, k); status != k.revoked {
			t.Errorf("%s, with a leader: got %d %.200s, want %d", k.kind, status, body, k.revoked)
		}
	}
	log, err := os.ReadFile(filepath.Join(c.Dir, controls[0].Name, "daemon.log"))
	link := credentials[slices.IndexFunc(credentials, func(k credential) bool { return k.kind == "a link to a port" })]
	if err != nil || strings.Contains(string(log), link.target) {
		t.Errorf("the log contains the refused link, or cannot be read: %v", err)
	}
}

// credentials returns one credential of every kind that depends on the cluster's key.
func (c *cluster) credentials(t *testing.T) []credential {
	t.Helper()
	basic := []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte(c.Key+":"+c.Secret))}
	e2bKey := []string{"X-Api-Key", "e2b_" + hex.EncodeToString([]byte(c.Key+":"+c.Secret))}
	form := []string{"Content-Type", "application/x-www-form-urlencoded"}
	var got struct{ SandboxID, EnvdAccessToken, TrafficAccessToken, URL, Path, Token string }
	obtain := func(method, target, body string, header []string) {
		t.Helper()
		status, _, text := c.present(t, credential{method: method, target: target, body: body, header: header})
		if err := json.Unmarshal(text, &got); err != nil || status >= 300 {
			t.Fatalf("%s %s: got %d %s", method, target, status, text)
		}
	}
	pathOfURL := func() string {
		u, err := url.Parse(got.URL)
		if err != nil {
			t.Fatal(err)
		}
		return u.RequestURI()
	}

	obtain("POST", "/sandboxes", fmt.Sprintf(`{"templateID": %q, "timeout": 600, "allow_internet_access": false}`, harness.Busybox), e2bKey)
	sandbox := []string{"E2b-Sandbox-Id", got.SandboxID}
	port := append([]string{"E2b-Sandbox-Port", "8000"}, sandbox...)
	signature := sha256.Sum256([]byte("/etc/passwd:read::" + got.EnvdAccessToken))
	signed := url.Values{"path": {"/etc/passwd"}, "signature": {"v1_" + base64.RawStdEncoding.EncodeToString(signature[:])}}
	obtain("POST", "/v2/tasks/"+got.SandboxID+"/ports/8000/link", "{}", basic)
	link := pathOfURL()
	obtain("GET", "/templates/a/files/"+strings.Repeat("a", 64), "", e2bKey)
	upload := pathOfURL()
	signIn := url.Values{"key": {c.Key}, "secret": {c.Secret}}.Encode()
	_, header, _ := c.present(t, credential{method: "POST", target: "/ui/sign-in", body: signIn, header: form})
	cookie, _, _ := strings.Cut(header.Get("Set-Cookie"), ";")

	// The sandbox has no server, the upload is no archive, and a request may use a join token again.
	return []credential{
		{"a key", "GET", "/v2/tasks", "", basic, 200, 401},
		{"a key in E2B's form", "GET", "/sandboxes/" + got.SandboxID, "", e2bKey, 200, 401},
		{"a key in the dashboard's form", "POST", "/ui/sign-in", signIn, form, 303, 401},
		{"a cookie", "GET", "/ui/tasks", "", []string{"Cookie", cookie}, 200, 303},
		{"an access token", "GET", "/files?path=/etc/passwd", "", append([]string{"X-Access-Token", got.EnvdAccessToken}, sandbox...), 200, 401},
		{"a traffic token", "GET", "/", "", append([]string{"E2b-Traffic-Access-Token", got.TrafficAccessToken}, port...), 502, 401},
		{"a link to a port", "GET", link, "", port, 502, 401},
		{"a signed URL of a file", "GET", "/files?" + signed.Encode(), "", sandbox, 200, 401},
		{"a signed URL of an upload", "PUT", upload, "text", nil, 422, 401},
		{"a join token", "POST", "/v2/join", string(c.joinRequest(t)), nil, 201, 403},
	}
}

// present sends a request to the first control node, and follows no redirect.
func (c *cluster) present(t *testing.T, k credential) (status int, _ http.Header, body []byte) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), k.method, c.Endpoints[0]+k.target, strings.NewReader(k.body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	for pair := range slices.Chunk(k.header, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	c.HTTP.CloseIdleConnections() // they may lead to a killed process
	answer, err := c.HTTP.Transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if body, err = io.ReadAll(answer.Body); err != nil {
		t.Fatal(err)
	}
	return answer.StatusCode, answer.Header, body
}

// admission returns a request to join with a new token, and the private key of the new node.
func (c *cluster) admission(t *testing.T) (_ api.Admission, keyPEM []byte) {
	t.Helper()
	token, err := c.Client(t).MakeToken(t.Context(), api.TokenRequest{Role: api.NodeAgent})
	if err != nil {
		t.Fatal(err)
	}
	request, keyPEM, err := pki.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	return api.Admission{Token: token.Token, Role: api.NodeAgent, Request: string(request)}, keyPEM
}

func (c *cluster) joinRequest(t *testing.T) []byte {
	t.Helper()
	admission, _ := c.admission(t)
	text, err := json.Marshal(admission)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// nodeCertificate returns the ID and the certificate of an agent that never starts.
func (c *cluster) nodeCertificate(t *testing.T) (node string, _ tls.Certificate) {
	t.Helper()
	admission, keyPEM := c.admission(t)
	admitted, err := c.Client(t).Admit(t.Context(), admission)
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := tls.X509KeyPair([]byte(admitted.Certificate), keyPEM)
	if err != nil {
		t.Fatal(err)
	}
	return admitted.Node, certificate
}

// accepts reports whether the first control node greets the holder of a certificate on its port for other nodes.
func (c *cluster) accepts(certificate tls.Certificate) bool {
	config := &tls.Config{Certificates: []tls.Certificate{certificate}, NextProtos: []string{"h2"}, InsecureSkipVerify: true}
	conn, err := tls.Dial("tcp", c.Nodes[0].RPC, config)
	if err != nil {
		return false
	}
	defer conn.Close()
	_, err = conn.Read(make([]byte, 1))
	return err == nil
}

// snapshotFirstNode makes the first control node write a snapshot of the present state, and no later one.
func (c *cluster) snapshotFirstNode(t *testing.T) {
	t.Helper()
	c.Reconfigure(t, "snapshot_entries: 50\nsnapshot_interval: 1s")
	c.awaitFirstNode(t)
	_, _, body := c.Get(0, "/v2/cluster")
	applied := harness.DecodeJSON[api.Cluster](t, body).Applied
	harness.Within(t, time.Minute, "the first node has a snapshot", func() bool {
		for range 10 {
			c.Call(0, "POST", "/v2/join/tokens", api.TokenRequest{Role: api.NodeAgent}) // any entry will do
		}
		snapshots, _ := filepath.Glob(filepath.Join(c.Dir, c.Nodes[0].Name, "*/raft/snapshots/*[0-9]"))
		return slices.ContainsFunc(snapshots, func(path string) bool {
			var term, index uint64
			_, err := fmt.Sscanf(filepath.Base(path), "%d-%d-", &term, &index)
			return err == nil && index >= applied
		})
	})
	c.Reconfigure(t, "snapshot_entries: 100000")
	c.awaitFirstNode(t)
}

func (c *cluster) awaitFirstNode(t *testing.T) {
	t.Helper()
	harness.Within(t, time.Minute, "the first node has caught up", func() bool {
		status, _, _ := c.Get(0, "/v2/join/tokens") // this route needs a leader
		return status == http.StatusOK
	})
}
