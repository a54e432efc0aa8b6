package login_test

import (
	"fmt"
	"testing"
	"time"

	"ecs/proto/api"
)

// manyLogins is raised by the build tag long. The state stays exactly the same, so a few logins show as much as many.
var manyLogins = 300

func TestManyLoginsStoreNothing(t *testing.T) {
	w := newWorld(t)
	w.issuer.Rotate() // its new key signs faster
	client, err := api.New([]string{w.URL}, "", "")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	before, began := w.Snapshot(), time.Now()
	first := w.logIn(ann)
	for i := range manyLogins {
		token := w.issuer.TokenOf(fmt.Sprintf("p%d@example.com", i))
		if _, err := client.LogIn(t.Context(), api.CredentialRequest{Token: token}); err != nil {
			t.Fatalf("login %d: %v", i, err)
		}
	}
	t.Logf("%d logins took %s", manyLogins, time.Since(began))
	if after := w.Snapshot(); after.Index() != before.Index() || after.KeyCount() != 2 {
		t.Errorf("got %d log entries and %d keys", after.Index()-before.Index(), after.KeyCount())
	}
	if n := w.issuer.Requests.Load(); n != 2 {
		t.Errorf("the issuer got %d requests, want one for its configuration and one for its keys", n)
	}
	w.Want(200, "", "GET", "/v2/tasks", "", as(first)...)
	w.Want(201, "", "POST", "/v2/keys", `{"role":"run","team":"other"}`, boss...)
}
