package api_test

import (
	"net/http"
	"strings"
	"testing"

	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestAStepOfARotationThatWouldChangeNothingIsRefused(t *testing.T) {
	w := apitest.NewWorld(t)
	admin := []string{"Authorization", apitest.Basic(apitest.Root, "r-secret")}
	step := func(name string, status int, text string) {
		t.Helper()
		got := w.Do(http.MethodPost, "/v2/identity/rotate", `{"step":"`+name+`"}`, admin...)
		if got.Status != status || !strings.Contains(string(got.Body), text) {
			t.Errorf("%s: got %d %s, want %d and %s", name, got.Status, got.Body, status, text)
		}
	}
	step("all", http.StatusBadRequest, "begin")
	step("finish", http.StatusConflict, "no rotation is in progress")
	step("revoke", http.StatusConflict, "no retired key")
	step("begin", http.StatusOK, `"next"`)
	step("revoke", http.StatusConflict, "the old key still signs")
	for range 6 {
		step("finish", http.StatusOK, `"retired"`)
		step("begin", http.StatusOK, `"next"`)
	}
	step("finish", http.StatusConflict, "6 retired keys")
	got := apitest.DecodeAs[api.JWKS](t, w.Do(http.MethodGet, api.JWKSPath, "", "Authorization", ""))
	if len(got.Keys) != 8 {
		t.Errorf("got %d keys, want the 8 that Google accepts", len(got.Keys))
	}
}
