package metadata

import (
	"context"
	"crypto"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"cloud.google.com/go/compute/metadata"
)

var sample = Instance{
	Project: "my-project", ProjectNumber: 4711, ID: 6418544221929256035, Name: "ecs-agent-x1", Zone: "europe-west1-b",
	MachineType: "e2-standard-2", Created: time.Unix(1700000000, 0), Tags: []string{"ecs"},
	Attributes: map[string]string{"ecs-role": "agent", "startup-script": "#!/bin/sh\necho up\n"},
	Account:    "ecs-agent@my-project.iam.gserviceaccount.com", Address: "10.1.2.3", Network: "ecs",
}

func start(t *testing.T) (*Server, *metadata.Client) {
	t.Helper()
	keys, err := NewKeys()
	if err != nil {
		t.Fatal(err)
	}
	s := New(sample, keys)
	h := httptest.NewServer(s)
	t.Cleanup(h.Close)
	t.Setenv("GCE_METADATA_HOST", strings.TrimPrefix(h.URL, "http://"))
	return s, metadata.NewWithOptions(&metadata.Options{})
}

// TestLibraryReadsValues asks for them with Google's own client.
func TestLibraryReadsValues(t *testing.T) {
	_, c := start(t)
	ctx := t.Context()
	for name, get := range map[string]func(context.Context) (string, error){
		"my-project": c.ProjectIDWithContext, "4711": c.NumericProjectIDWithContext, "6418544221929256035": c.InstanceIDWithContext,
		"ecs-agent-x1": c.InstanceNameWithContext, "europe-west1-b": c.ZoneWithContext, "10.1.2.3": c.InternalIPWithContext,
		sample.Account: func(ctx context.Context) (string, error) { return c.EmailWithContext(ctx, "") },
		"agent":        func(ctx context.Context) (string, error) { return c.InstanceAttributeValueWithContext(ctx, "ecs-role") },
	} {
		if got, err := get(ctx); err != nil || got != name {
			t.Errorf("got %q, %v, want %q", got, err, name)
		}
	}
	if tags, err := c.InstanceTagsWithContext(ctx); err != nil || len(tags) != 1 || tags[0] != "ecs" {
		t.Errorf("tags: got %v, %v", tags, err)
	}
	if all, err := c.InstanceAttributesWithContext(ctx); err != nil || strings.Join(all, " ") != "ecs-role startup-script" {
		t.Errorf("attributes: got %v, %v", all, err)
	}
	_, err := c.InstanceAttributeValueWithContext(ctx, "no-such")
	if missing := metadata.NotDefinedError(""); !errors.As(err, &missing) {
		t.Errorf("an unknown attribute: got %v, want NotDefinedError", err)
	}
	text, err := c.GetWithContext(ctx, "instance/?recursive=true")
	var all struct {
		ID                uint64
		Attributes        map[string]string
		Tags              []string
		NetworkInterfaces []struct{ IP string }
		ServiceAccounts   map[string]struct{ Email string }
	}
	if err == nil {
		err = json.Unmarshal([]byte(text), &all)
	}
	if err != nil || all.ID != sample.ID || all.Attributes["ecs-role"] != "agent" || len(all.Tags) != 1 ||
		all.NetworkInterfaces[0].IP != "10.1.2.3" || all.ServiceAccounts["default"].Email != sample.Account {
		t.Errorf("recursive: got %s, %v", text, err)
	}
}

func TestNoticeOfPreemption(t *testing.T) {
	s, c := start(t)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	var seen []string
	done := errors.New("seen")
	err := c.SubscribeWithContext(ctx, "instance/preempted", func(_ context.Context, value string, _ bool) error {
		if seen = append(seen, value); value == "TRUE" {
			return done
		}
		s.SetMaintenance("MIGRATE_ON_HOST_MAINTENANCE") // another value's change wakes nobody
		s.Preempt()
		return nil
	})
	if !errors.Is(err, done) || strings.Join(seen, " ") != "FALSE TRUE" {
		t.Errorf("got %v, %v, want FALSE and then TRUE", seen, err)
	}
	began := time.Now()
	if got, err := c.GetWithContext(ctx, "instance/maintenance-event?wait_for_change=true&timeout_sec=1"); err != nil || got != "MIGRATE_ON_HOST_MAINTENANCE" || time.Since(began) < time.Second {
		t.Errorf("without a change: got %q, %v after %v, want the value after a second", got, err, time.Since(began))
	}
}

func TestRequestsThatAreRefused(t *testing.T) {
	s, _ := start(t)
	for _, c := range []struct {
		path, flavor, forwarded string
		want                    int
	}{
		{"instance/id", "Google", "", http.StatusOK},
		{"instance/id", "", "", http.StatusForbidden},
		{"instance/id", "Google", "10.0.0.1", http.StatusForbidden},
		{"instance/attributes", "Google", "", http.StatusMovedPermanently},
		{"instance/id/more", "Google", "", http.StatusNotFound},
		{"instance/service-accounts/default/identity", "Google", "", http.StatusBadRequest},
	} {
		r := httptest.NewRequest(http.MethodGet, "/computeMetadata/v1/"+c.path, nil)
		r.Header.Set("Metadata-Flavor", c.flavor)
		if c.forwarded != "" {
			r.Header.Set("X-Forwarded-For", c.forwarded)
		}
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if w.Code != c.want || w.Header().Get("Metadata-Flavor") != "Google" {
			t.Errorf("%+v: got %d %s", c, w.Code, w.Header())
		}
	}
}

// TestIdentity checks the token's signature with the key that is served.
func TestIdentity(t *testing.T) {
	s, c := start(t)
	token, err := c.GetWithContext(t.Context(), "instance/service-accounts/default/identity?audience=ecs/a&format=full")
	if err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	s.keys.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/oauth2/v3/certs", nil))
	var set struct{ Keys []struct{ Kid, N, E string } }
	if err := json.NewDecoder(w.Body).Decode(&set); err != nil || len(set.Keys) != 1 {
		t.Fatalf("got %+v, %v, want one key", set, err)
	}
	number := func(text string) *big.Int { return new(big.Int).SetBytes(decode(t, text)) }
	key := &rsa.PublicKey{N: number(set.Keys[0].N), E: int(number(set.Keys[0].E).Int64())}
	parts := strings.Split(token, ".")
	sum := sha256.Sum256([]byte(parts[0] + "." + parts[1]))
	if err := rsa.VerifyPKCS1v15(key, crypto.SHA256, sum[:], decode(t, parts[2])); err != nil {
		t.Error(err)
	}
	var claims struct {
		Aud, Email string
		Google     struct {
			Engine map[string]any `json:"compute_engine"`
		}
	}
	if err := json.Unmarshal(decode(t, parts[1]), &claims); err != nil {
		t.Fatal(err)
	}
	if claims.Aud != "ecs/a" || claims.Email != sample.Account || claims.Google.Engine["instance_id"] != "6418544221929256035" || claims.Google.Engine["zone"] != sample.Zone {
		t.Errorf("got %+v", claims)
	}
}

func decode(t *testing.T, text string) []byte {
	t.Helper()
	b, err := io.ReadAll(base64.NewDecoder(base64.RawURLEncoding, strings.NewReader(text)))
	if err != nil {
		t.Fatal(err)
	}
	return b
}
