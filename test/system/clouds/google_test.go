//go:build long

package clouds

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/internet"
	"ecs/test/images"
)

// These programs know nothing of ECS. The one for Node.js has an address, because its library only authenticates.
var googlePrograms = map[string][]string{
	"Python": {"python", "-c", `from google.cloud import storage
print(storage.Client().bucket("pages").blob("page").download_as_text())`},
	"Node.js": {"node", "--input-type=module", "-e", `import { GoogleAuth } from 'google-auth-library';
const auth = new GoogleAuth({ scopes: 'https://www.googleapis.com/auth/devstorage.read_only' });
const url = process.env.API_ENDPOINT_OVERRIDE + '/download/storage/v1/b/pages/o/page?alt=media';
console.log((await auth.request({ url })).data);`},
}

// fakeGcloud stands in for gcloud. It keeps what the fake of Google needs in the directory $GOOGLE.
const fakeGcloud = `gcloud() {
	case "$*" in "projects describe "*) echo 4242 ;; *" describe "*) return 1 ;; esac
	for word; do
		case $word in
		--issuer-uri=*) printf %s "${word#*=}" >"$GOOGLE/issuer" ;;
		--jwk-json-path=*) cat "${word#*=}" >"$GOOGLE/jwks.json" ;;
		--member=*) printf %s "${word#*=}" >"$GOOGLE/member" ;;
		esac
	done
}`

// fakeGoogle has a token service, and one object that only the member of gcloud's last binding may read.
type fakeGoogle struct {
	dir       string // see fakeGcloud
	discovers bool   // It fetches the keys from the issuer, instead of using the uploaded ones.
	provider  string
	uploaded  string // the URL of the uploaded keys
	client    *http.Client

	mu         sync.Mutex
	principals map[string]string // by access token
}

func (g *fakeGoogle) stored(name string) string {
	text, _ := os.ReadFile(filepath.Join(g.dir, name)) // an empty text matches nothing
	return string(text)
}

// verify checks a token with go-oidc. It caches nothing, so that a key which is gone is refused at once.
func (g *fakeGoogle) verify(ctx context.Context, token string) (*oidc.IDToken, error) {
	ctx = oidc.ClientContext(ctx, g.client)
	config := &oidc.Config{ClientID: g.provider}
	if !g.discovers {
		config.SupportedSigningAlgs = []string{oidc.RS256, oidc.ES256}
		return oidc.NewVerifier(g.stored("issuer"), oidc.NewRemoteKeySet(ctx, g.uploaded), config).Verify(ctx, token)
	}
	provider, err := oidc.NewProvider(ctx, g.stored("issuer"))
	if err != nil {
		return nil, err
	}
	return provider.Verifier(config).Verify(ctx, token)
}

// exchange serves the token exchange of RFC 8693, with the values that Google's service requires.
func (g *fakeGoogle) exchange(w http.ResponseWriter, r *http.Request) {
	const accessToken = "urn:ietf:params:oauth:token-type:access_token"
	w.Header().Set("Content-Type", "application/json")
	token, err := g.verify(r.Context(), r.PostFormValue("subject_token"))
	for field, want := range map[string]string{
		"grant_type":           "urn:ietf:params:oauth:grant-type:token-exchange",
		"subject_token_type":   "urn:ietf:params:oauth:token-type:jwt",
		"requested_token_type": accessToken,
		"audience":             g.provider,
	} {
		if got := r.PostFormValue(field); got != want {
			err = fmt.Errorf("got the %s %q, want %q", field, got, want)
		}
	}
	if err != nil {
		w.WriteHeader(http.StatusBadRequest)
		json.NewEncoder(w).Encode(object{"error": "invalid_grant", "error_description": err.Error()})
		return
	}
	pool, _, _ := strings.Cut(g.provider, "/providers/")
	issued := rand.Text()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.principals[issued] = "principal:" + pool + "/subject/" + token.Subject
	json.NewEncoder(w).Encode(object{
		"access_token": issued, "issued_token_type": accessToken, "token_type": "Bearer", "expires_in": 3600,
	})
}

func (g *fakeGoogle) download(w http.ResponseWriter, r *http.Request) {
	g.mu.Lock()
	defer g.mu.Unlock()
	principal, known := g.principals[strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")]
	switch {
	case !known:
		http.Error(w, "who is this?", http.StatusUnauthorized)
	case principal != g.stored("member"):
		http.Error(w, "not for this team", http.StatusForbidden)
	default:
		io.WriteString(w, "only for red")
	}
}

// setUpGoogle grants the team red a bucket with the script that ecsctl prints, and serves the fake.
func setUpGoogle(t *testing.T, s *stage, discovers bool) *fakeGoogle {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(s.in.CA)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	g := &fakeGoogle{
		dir:        t.TempDir(),
		discovers:  discovers,
		uploaded:   "https://" + s.address(443) + "/uploaded/jwks.json",
		client:     &http.Client{Transport: transport},
		principals: map[string]string{},
	}
	if discovers {
		s.publishIssuer(t)
	}
	s.ecsctl(t, "cluster set identity_google_token_url=https://"+internet.Site+"/v1/token")
	g.operate(t, s, s.ecsctl(t, "identity setup google --team red --bucket pages --project my-project"))
	g.provider = harness.DecodeJSON[api.Identity](t, []byte(s.ecsctl(t, "identity show --json"))).GoogleProvider

	s.in.Mux.Handle("GET /uploaded/", http.StripPrefix("/uploaded", http.FileServer(http.Dir(g.dir))))
	s.in.Mux.HandleFunc("POST /v1/token", g.exchange)
	s.in.Mux.HandleFunc("GET /download/storage/v1/b/pages/o/page", g.download)
	return g
}

func (g *fakeGoogle) operate(t *testing.T, s *stage, script string) {
	t.Helper()
	s.operate(t, script, fakeGcloud, "GOOGLE="+g.dir)
}

// rotate takes a step of a rotation, and runs the commands that it prints for uploading the keys.
func (g *fakeGoogle) rotate(t *testing.T, s *stage, flag string) {
	t.Helper()
	script := ""
	for line := range strings.Lines(s.ecsctl(t, "identity rotate "+flag)) {
		if strings.HasPrefix(line, "  ") && !strings.Contains(line, "identity rotate") {
			script += line
		}
	}
	g.operate(t, s, script)
}

// googleSandbox starts a sandbox of a team with the identity google.
func googleSandbox(t *testing.T, s *stage, team string) *api.Sandbox {
	t.Helper()
	cluster := s.team(t, team)
	started := cluster.Start(t, 0, api.TaskRequest{
		Image:      images.Clouds,
		Idle:       true,
		Identity:   []string{api.IdentityGoogle},
		Network:    "hosts",
		AllowHosts: []string{internet.Site, s.address(proxyPort)},
		Resources:  api.Resources{CPU: 1000, Memory: 1 << 30},
		Env: append(s.confinement(), "API_ENDPOINT_OVERRIDE=https://"+internet.Site,
			"REQUESTS_CA_BUNDLE=/ca.pem", "NODE_EXTRA_CA_CERTS=/ca.pem"),
	})
	box := cluster.Client(t).Sandbox(started.ID)
	must(t, box.WriteFile(t.Context(), "/ca.pem", s.in.CA))
	return box
}

func output(t *testing.T, box *api.Sandbox, command ...string) string {
	t.Helper()
	result, err := box.Run(t.Context(), api.ExecRequest{Command: command, Timeout: api.Duration(2 * time.Minute)})
	must(t, err)
	return result.Stdout.Data + result.Stderr.Data
}

// programsPrint runs the program of each language, whose output must contain a text.
func programsPrint(t *testing.T, box *api.Sandbox, when, want string) {
	t.Helper()
	for language, command := range googlePrograms {
		if got := output(t, box, command...); !strings.Contains(got, want) {
			t.Errorf("%s, %s: want %q in:\n%s", language, when, want, got)
		}
	}
}

func TestGooglesLibrariesReachOnlyTheBucketOfTheirTeam(t *testing.T) {
	t.Run("with discovery", func(t *testing.T) { testGoogle(t, true) })
	t.Run("with uploaded keys", func(t *testing.T) { testGoogle(t, false) })
}

func testGoogle(t *testing.T, discovers bool) {
	const content = "only for red\n"
	s := newStage(t)
	g := setUpGoogle(t, s, discovers)
	red := googleSandbox(t, s, "red")
	programsPrint(t, red, "at first", content)
	programsPrint(t, googleSandbox(t, s, "red2"), "in another team", "not for this team")

	token := func() string { return output(t, red, "cat", api.IdentityDir+"/google") }
	first := token()
	s.ecsctl(t, "cluster backup enable "+filepath.Join(t.TempDir(), "backup.key"))
	g.rotate(t, s, "")
	programsPrint(t, red, "after the beginning of a rotation", content)

	// Nothing is uploaded here, because the keys of the first step must be enough.
	backups := s.ecsctl(t, "cluster backup ls --json")
	s.ecsctl(t, "identity rotate --finish")
	newest := harness.DecodeJSON[[]api.Backup](t, []byte(s.ecsctl(t, "cluster backup ls --json")))[0]
	if strings.Contains(backups, newest.ID) {
		t.Errorf("the rotation has made no backup after %s", newest.ID)
	}
	harness.Within(t, time.Minute, "the sandbox has a new token", func() bool { return token() != first })
	programsPrint(t, red, "after the rotation", content)
	if _, err := g.verify(t.Context(), first); err != nil {
		t.Errorf("a token of the retired key is refused: %v", err)
	}

	g.rotate(t, s, "--revoke")
	programsPrint(t, red, "after the old key is revoked", content)
	if _, err := g.verify(t.Context(), first); err == nil {
		t.Error("a token of the revoked key is accepted")
	}

	// The library for Python asks for the regions in which its token is valid, and works without a response.
	s.wantedOnly(t, "iamcredentials.googleapis.com:443")
	network, err := red.Network(t.Context())
	must(t, err)
	if len(network.RefusedHosts) > 0 {
		t.Errorf("the libraries have wanted %+v", network.RefusedHosts)
	}
}
