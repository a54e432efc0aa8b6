package identity

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

const (
	clusterID = "01K9Z6V3T8QW5E2R7YABCD1234"
	provider  = "projects/42/locations/global/workloadIdentityPools/own-pool/providers/own-provider"
	bucketURL = "https://our-keys.s3.eu-west-1.amazonaws.com/ecs"
)

var invoke = clitest.Commands(Command)

// fakeCluster responds with a fixed identity, so that a test can choose every setting and state.
type fakeCluster struct {
	id          string
	identity    api.Identity
	backups     api.Backups
	backupFails bool

	mu      sync.Mutex
	changes []string // the steps of rotations, and "backup"
}

func newCluster() *fakeCluster {
	return &fakeCluster{id: clusterID, identity: api.Identity{
		Issuer:        "https://" + clusterID + ".ecs.internal",
		DefaultIssuer: true,
		Keys:          []api.SigningKey{key("one", api.KeySigning)},
	}}
}

func key(id, state string) api.SigningKey {
	return api.SigningKey{State: state, JWK: api.JWK{Type: "EC", ID: id, X: "x-" + id}}
}

func (f *fakeCluster) setIssuer(issuer string) {
	f.identity.Issuer = issuer
	f.identity.DefaultIssuer = false
}

func (f *fakeCluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	var response any
	switch r.Method + " " + r.URL.Path {
	case "GET /v2/identity":
		id := f.identity
		id.Subject = "spiffe://" + f.id + "/key/caller"
		if team, ok := strings.CutPrefix(r.FormValue("owner"), "team:"); ok {
			id.Subject = "spiffe://" + f.id + "/team/" + team
		}
		response = id
	case "GET " + api.DiscoveryPath:
		response = api.Discovery{Issuer: f.identity.Issuer}
	case "POST /v2/identity/rotate":
		var rotation api.SigningKeyRotation
		json.NewDecoder(r.Body).Decode(&rotation)
		f.changes = append(f.changes, rotation.Step)
		response = f.identity
	case "GET /v2/cluster":
		response = api.Cluster{Backups: &f.backups}
	case "POST /v2/cluster/backups":
		if f.backupFails {
			clitest.Problem(w, http.StatusBadRequest, api.CodeBadRequest)
			return
		}
		f.changes = append(f.changes, "backup")
		response = api.Backup{ID: "backup-7"}
	}
	json.NewEncoder(w).Encode(response)
}

// expect runs ecsctl identity, checks its status and its output, and returns stdout.
func expect(t *testing.T, cluster http.Handler, args string, status int, says ...string) string {
	t.Helper()
	server := httptest.NewServer(cluster)
	defer server.Close()
	i := invoke(nil, "ECS_ENDPOINT="+server.URL)
	got := i.Run(strings.Fields("identity " + args))
	text := i.Out.String() + i.Err.String()
	if got != status {
		t.Errorf("%s: got status %d, want %d:\n%s", args, got, status, text)
	}
	for _, want := range says {
		if !strings.Contains(text, want) {
			t.Errorf("%s: want %q in:\n%s", args, want, text)
		}
	}
	return i.Out.String()
}

func wantJSON[T any](t *testing.T, text string, want T) {
	t.Helper()
	var got T
	if err := json.Unmarshal([]byte(text), &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %s (%v), want %+v", text, err, want)
	}
}

func retiredKey() api.SigningKey {
	k := key("old", api.KeyRetired)
	k.Until = time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	return k
}

func TestShowAndKeys(t *testing.T) {
	f := newCluster()
	f.identity.Keys = append(f.identity.Keys, retiredKey())
	expect(t, f, "show", 0, f.identity.Issuer, "/key/caller", "one (signing)",
		"old (retired, published until 2030-01-02 03:04:05 UTC)")
	expect(t, f, "show --team red --json", 0, `"subject": "spiffe://`+clusterID+`/team/red"`)
	wantJSON(t, expect(t, f, "keys", 0), f.identity.JWKS())
}

func TestAnOldClusterIsExplained(t *testing.T) {
	old := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", api.ProblemType)
		w.WriteHeader(http.StatusNotFound)
		json.NewEncoder(w).Encode(api.Problem{Status: 404, Code: api.CodeNotFound, Detail: "there is no such path"})
	})
	for _, args := range []string{"show", "keys", "rotate", "setup aws --team red --bucket pages"} {
		expect(t, old, args, cli.ExitFailed, "too old")
	}
}

func TestMistakesAreRefusedWithoutARequest(t *testing.T) {
	cluster := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("got a request for %s", r.URL)
	})
	for args, says := range map[string]string{
		"show --team=":                                            "--team",
		"rotate --finish --revoke":                                "separate steps",
		"setup":                                                   "setup aws --team",
		"setup azure":                                             "azure",
		"setup google --team red":                                 "--team and --bucket are required",
		"setup aws --bucket pages":                                "--team and --bucket are required",
		"setup aws --team Red --bucket pages":                     "--team",
		"setup aws --team red --bucket *":                         "--bucket",
		"setup aws --team red --bucket a_b":                       "--bucket",
		"setup aws --team red --bucket a..b":                      "--bucket",
		"setup aws --team red --bucket gs://pages":                "--bucket",
		"setup aws --team red --bucket pages --account 123":       "12 digits",
		"setup google --team red --bucket gs://pages/folder":      "whole bucket",
		"setup google --team red --bucket pages --project 424242": "not its name or number",

		"setup google --team red --bucket " + strings.Repeat("a", 64): "--bucket",
	} {
		expect(t, cluster, args, cli.ExitUsage, says)
	}
}

func TestEachStepOfARotationSaysWhatComesNext(t *testing.T) {
	const upload = "gcloud iam workload-identity-pools providers update-oidc " + provider + " --jwk-json-path=jwks.json"
	f := newCluster()
	f.identity.Keys = append(f.identity.Keys, key("two", api.KeyNext))
	out := expect(t, f, "rotate", 0, "new key two", "one still signs", "identity keys >jwks.json", "rotate --finish")
	if strings.Contains(out, "gcloud") || strings.Contains(out, api.JWKSPath) {
		t.Errorf("got steps for copies that do not exist:\n%s", out)
	}

	f.identity.GoogleProvider = googleIAM + provider
	f.setIssuer(bucketURL)
	expect(t, f, "rotate", 0, upload, "aws s3 cp jwks.json s3://our-keys/ecs/.well-known/jwks.json")

	f.setIssuer("https://keys.test")
	f.identity.Keys = []api.SigningKey{key("two", api.KeySigning), retiredKey()}
	expect(t, f, "rotate --finish", 0, "two signs", "until 2030-01-02 03:04:05 UTC", "After that time, upload", upload,
		"If https://keys.test/.well-known/jwks.json is a copy", "backup-7")

	f.identity.Keys = f.identity.Keys[:1]
	expect(t, f, "rotate --revoke", 0, "no longer published", "Now upload", upload, "backup-7")
	wantJSON(t, expect(t, f, "rotate --revoke --json", 0), f.identity)

	want := []string{"begin", "begin", "finish", "backup", "revoke", "backup", "revoke", "backup"}
	if !slices.Equal(f.changes, want) {
		t.Errorf("got %q, want %q", f.changes, want)
	}
}

func TestARotationFailsIfItsBackupFails(t *testing.T) {
	f := newCluster()
	f.backupFails = true
	for _, args := range []string{"rotate --finish", "rotate --revoke"} {
		expect(t, f, args, cli.ExitFailed, "Now upload", "the key is rotated", "ecsctl cluster backup now")
	}
	f.backups.Off = "the cluster has no key for backups"
	expect(t, f, "rotate --finish", 0, "The key one signs")
}
