package connect_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"ecs/internal/gce"
	"ecs/internal/objectstore"
)

// googleFile returns the key of a service account whose tokens come from a URL.
func googleFile(t *testing.T, tokens string) string {
	key, err := rsa.GenerateKey(rand.Reader, 1024)
	must(t, err)
	file, err := json.Marshal(map[string]string{"type": "service_account", "client_email": "agent@example.com", "token_uri": tokens,
		"private_key": string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}))})
	must(t, err)
	return string(file)
}

// tokens serves an access token, as both Google and the metadata server do.
func tokens(t *testing.T, token string) string {
	return serve(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"access_token": %q, "expires_in": 3600, "token_type": "Bearer"}`, token)
	})
}

func refuseGoogle(w http.ResponseWriter, status int, message string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"error": {"code": %d, "message": %q}}`, status, message)
}

func TestGCSTellsATakenNameFromOtherRefusals(t *testing.T) {
	for _, c := range []struct {
		status  int
		message string
		exists  bool
	}{
		{412, "At least one of the pre-conditions you specified did not hold.", true},
		{403, "Caller does not have storage.objects.delete access to the Google Cloud Storage object.", true},
		{403, "Caller does not have storage.objects.create access to the Google Cloud Storage object.", false},
		{412, "Request violates constraint 'constraints/gcp.restrictNonCmekServices'", false},
		{412, "The operation requires that Uniform Bucket Level Access be enabled.", false},
		{503, "Backend Error", false},
	} {
		var requests atomic.Int64
		err := open(t, "gs://bucket?endpoint="+serve(t, func(w http.ResponseWriter, r *http.Request) {
			if query := r.URL.Query(); requests.Add(1) > 1 || query.Get("ifGenerationMatch") != "0" || query.Get("uploadType") != "multipart" {
				t.Errorf("request %d is %s %s; want a single conditional upload", requests.Load(), r.Method, r.URL)
			}
			refuseGoogle(w, c.status, c.message)
		}), "").Create(t.Context(), "o", []byte("x"))
		if err == nil || errors.Is(err, objectstore.ErrExists) != c.exists {
			t.Errorf("%d %s: got %v", c.status, c.message, err)
		}
	}
}

func TestGCSListsAllPages(t *testing.T) {
	s := open(t, "gs://bucket/p?endpoint="+serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("pageToken") == "" {
			fmt.Fprint(w, `{"items": [{"name": "p/c/"}, {"name": "p/c/a"}], "nextPageToken": "2"}`)
		} else {
			fmt.Fprint(w, `{"prefixes": ["p/c/b/"]}`)
		}
	}), "")
	if got, err := list(t.Context(), s, "c/"); !slices.Equal(got, []string{"a", "b/"}) {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestGCSSendsATokenOnlyWhereItBelongs(t *testing.T) {
	sent := make(chan string, 1)
	server := serve(t, func(_ http.ResponseWriter, r *http.Request) { sent <- r.Header.Get("Authorization") })
	want := func(url, credentials, header string) {
		t.Helper()
		must(t, open(t, url, credentials).Delete(t.Context(), "o"))
		if got := <-sent; got != header {
			t.Errorf("%s got %q, want %q", url, got, header)
		}
	}
	t.Setenv("GCE_METADATA_HOST", strings.TrimPrefix(tokens(t, "instance"), "http://"))
	t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", write(t, googleFile(t, tokens(t, "personal"))))
	want("gs://bucket?endpoint="+server, "", "")
	want("gs://bucket?endpoint="+server, write(t, googleFile(t, tokens(t, "own"))), "Bearer own")
	t.Setenv(gce.EndpointVariable, server) // it stands in for Google
	want("gs://bucket", "", "Bearer instance")
}

func TestGCSUsesANewKeyOnceTheOldOneIsRefused(t *testing.T) {
	file := write(t, googleFile(t, tokens(t, "old")))
	s := open(t, "gs://bucket?endpoint="+serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer new" {
			refuseGoogle(w, http.StatusUnauthorized, "Invalid Credentials")
		}
	}), file)
	wantFailures(t, s, "object_store_credentials")
	must(t, os.WriteFile(file, []byte(googleFile(t, tokens(t, "new"))), 0o600))
	must(t, s.Delete(t.Context(), "o"))
}
