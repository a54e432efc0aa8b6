package e2b

import (
	"encoding/hex"
	"net/http"
	"strings"
	"testing"
)

func TestOnlyTheRequestsOfE2BAreOwned(t *testing.T) {
	for path, want := range map[string]bool{
		"/sandboxes": true, "/v2/sandboxes/a/connect": true, "/files": true, "/process.Process/Start": true,
		"/": false, "/v2/tasks": false, "/v2/tasks/a/files": false, "/v1.0/_health": false, "/sandboxes2": false,
	} {
		if r, _ := http.NewRequest(http.MethodGet, path, nil); (IsLifecycle(r) || Enters(r)) != want {
			t.Errorf("%s: want it owned: %v", path, want)
		}
	}
}

func FuzzParseKey(f *testing.F) {
	f.Add("e2b_613a623a63")
	f.Fuzz(func(t *testing.T, text string) {
		if key, secret, ok := parseKey(text); ok && !strings.EqualFold(text, "e2b_"+hex.EncodeToString([]byte(key+":"+secret))) {
			t.Errorf("got %q and %q", key, secret)
		}
	})
}
