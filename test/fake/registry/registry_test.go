package registry_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"ecs/test/fake/registry"
)

// send sends a request to the registry and returns the answer.
func send(t *testing.T, reg *registry.Registry, method, path, body string, header map[string]string) (*http.Response, string) {
	t.Helper()
	req := httptest.NewRequest(method, path, strings.NewReader(body))
	for name, value := range header {
		req.Header.Set(name, value)
	}
	rec := httptest.NewRecorder()
	reg.ServeHTTP(rec, req)
	resp := rec.Result()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp, string(text)
}

func TestALayerIsResumed(t *testing.T) {
	reg := registry.New()
	digest, err := reg.Push("team/app", "1", registry.Image{Files: map[string][]byte{"/a": []byte("hello")}})
	if err != nil {
		t.Fatal(err)
	}
	_, text := send(t, reg, http.MethodGet, "/v2/team/app/manifests/"+digest, "", nil)
	var manifest struct{ Layers []struct{ Digest string } }
	if err := json.Unmarshal([]byte(text), &manifest); err != nil || len(manifest.Layers) != 1 {
		t.Fatalf("got manifest %s, %v, want one layer", text, err)
	}
	path := "/v2/team/app/blobs/" + manifest.Layers[0].Digest
	_, whole := send(t, reg, http.MethodGet, path, "", nil)
	for _, c := range []struct {
		asked  string
		status int
		want   string
	}{
		{"bytes=0-", http.StatusPartialContent, whole},
		{"bytes=10-", http.StatusPartialContent, whole[10:]},
		{"bytes=10-19", http.StatusPartialContent, whole[10:20]},
		{"bytes=99999999-", http.StatusRequestedRangeNotSatisfiable, ""},
	} {
		resp, got := send(t, reg, http.MethodGet, path, "", map[string]string{"Range": c.asked})
		if resp.StatusCode != c.status || c.want != "" && got != c.want {
			t.Errorf("%s: got %d and %d bytes, want %d and %d", c.asked, resp.StatusCode, len(got), c.status, len(c.want))
		}
	}
	missing := "/v2/team/app/blobs/sha256:" + strings.Repeat("0", 64)
	if resp, _ := send(t, reg, http.MethodGet, missing, "", map[string]string{"Range": "bytes=1-"}); resp.StatusCode != http.StatusNotFound {
		t.Errorf("a part of a missing layer: got %d, want 404", resp.StatusCode)
	}
}

func TestTokensByPost(t *testing.T) {
	reg := registry.New()
	reg.RequireTokens(http.StatusUnauthorized)
	reg.AddUser("alice", "pw")
	digest, err := reg.Push("team/private", "1", registry.Image{Files: map[string][]byte{"/a": {1}}})
	if err != nil {
		t.Fatal(err)
	}
	reg.Private("team/private", "alice")
	for _, c := range []struct {
		name, password, grant string
		want                  int
	}{
		{"right", "pw", "password", http.StatusOK},
		{"wrong", "no", "password", http.StatusUnauthorized},
		{"unknown grant", "pw", "code", http.StatusBadRequest},
	} {
		form := url.Values{"grant_type": {c.grant}, "username": {"alice"}, "password": {c.password}, "client_id": {"test"},
			"service": {"registry.test"}, "scope": {"repository:team/private:pull"}}
		resp, text := send(t, reg, http.MethodPost, "/token", form.Encode(), map[string]string{"Content-Type": "application/x-www-form-urlencoded"})
		if resp.StatusCode != c.want {
			t.Errorf("%s: got %d %s, want %d", c.name, resp.StatusCode, text, c.want)
		}
		if c.want != http.StatusOK {
			continue
		}
		var answer struct {
			AccessToken string `json:"access_token"`
		}
		if err := json.Unmarshal([]byte(text), &answer); err != nil {
			t.Fatal(err)
		}
		resp, _ = send(t, reg, http.MethodGet, "/v2/team/private/manifests/"+digest, "", map[string]string{"Authorization": "Bearer " + answer.AccessToken})
		if resp.StatusCode != http.StatusOK {
			t.Errorf("with the token: got %d, want 200", resp.StatusCode)
		}
	}
}
