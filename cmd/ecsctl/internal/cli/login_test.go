package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"ecs/proto/api"
)

func TestARunningCommandRenewsItsCredential(t *testing.T) {
	var secrets []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, secret, _ := r.BasicAuth(); r.URL.Path != "/v2/login" {
			secrets = append(secrets, secret)
		}
		got := api.Credential{Key: "k", Secret: fmt.Sprint("new", len(secrets)), Person: "ann"}
		got.ExpiresAt = time.Now().Add(time.Hour)
		_ = json.NewEncoder(w).Encode(got)
	}))
	defer server.Close()
	values := map[string]string{"XDG_CONFIG_HOME": t.TempDir(), "TOKEN": "a.b.c"}
	target := &Target{vars: func(name string) (string, bool) { return values[name], values[name] != "" }}
	save := func(renewAt time.Time) *Login {
		login := &Login{From: "env:TOKEN", Person: "ann", RenewAt: renewAt}
		err := ChangeContexts(target.vars, func(f *Contexts) error {
			f.Current, f.Contexts["a"] = "a", Context{Endpoints: []string{server.URL}, Key: "k", Secret: "old", Login: login}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return login
	}
	save(time.Now().Add(time.Hour))
	client, err := target.Client()
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for i := range 3 {
		if i == 1 { // half of the life has passed
			target.renewal.saved.Login = save(time.Now())
		}
		if _, err := client.Keys(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if want := []string{"old", "new1", "new1"}; !slices.Equal(secrets, want) {
		t.Errorf("got %q, want %q", secrets, want)
	}
}
