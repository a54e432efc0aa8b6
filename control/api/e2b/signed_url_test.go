package e2b_test

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/test/fake/apitest"
)

// downloadURL returns an address of /page.html that expires at a time.
func downloadURL(token string, expiry int64) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "/page.html:read::%s:%d", token, expiry))
	return fmt.Sprintf("/files?path=/page.html&signature=v1_%s&signature_expiration=%d", url.QueryEscape(base64.RawStdEncoding.EncodeToString(sum[:])), expiry)
}

const distantFuture = 1 << 40

func TestASignedAddressOpensOneFileUntilItsKeyEnds(t *testing.T) {
	w := newE2BWorld(t, access.Key{ID: "ann", Team: "red"}, access.Key{ID: "bob", Team: "red"})
	box, enter := w.Create("ann", `{}`)
	other, _ := w.Create("ann", `{}`)
	var connected struct{ EnvdAccessToken string }
	if err := json.Unmarshal(w.Want(200, "", "GET", "/sandboxes/"+string(box.ID), "", apitest.E2BKey("bob")...), &connected); err != nil {
		t.Fatal(err)
	}
	anns, bobs := downloadURL(enter[3], distantFuture), downloadURL(connected.EnvdAccessToken, distantFuture)
	w.Want(200, "", "GET", anns, "")
	w.Want(200, "", "GET", bobs, "")
	w.Want(401, "expired", "GET", downloadURL(enter[3], 1), "")
	w.Want(401, "is wrong", "POST", anns, "")
	for method, status := range map[string]int{"OPTIONS": 204, "POST": 401} {
		if a := w.Do(method, anns, ""); a.Status != status || a.Header.Get("Access-Control-Allow-Origin") != "*" {
			t.Errorf("a page cannot read the answer to %s: %d %v", method, a.Status, a.Header)
		}
	}
	w.Want(401, "is wrong", "GET", anns, "", "E2b-Sandbox-Id", string(other.ID))
	for _, changed := range []string{anns + "0", anns + "&username=root", strings.Replace(anns, "page", "secret", 1)} {
		w.Want(401, "is wrong", "GET", changed, "")
	}
	w.Want(401, "access token", "GET", strings.Replace(anns, "/files", "/health", 1), "")

	w.Apply(state.RevokeKey{ID: "bob"})
	w.Want(401, "revoked", "GET", bobs, "")
	w.Want(200, "", "GET", anns, "")
}

func TestASignedAddressEndsWithItsSecret(t *testing.T) {
	w := newE2BWorld(t, access.Key{ID: "ann"})
	_, enter := w.Create("ann", `{}`)
	w.Apply(state.RotateKey{ID: "ann", Hash: "second", Overlap: time.Hour})
	w.Want(200, "", "GET", downloadURL(enter[3], distantFuture), "")
	w.Apply(state.RotateKey{ID: "ann", Hash: "third", Overlap: time.Hour})
	w.Want(401, "", "GET", downloadURL(enter[3], distantFuture), "")
}

func TestSignedAddressesAreRevokedWithTheLinks(t *testing.T) {
	w := newE2BWorld(t, access.Key{ID: "ann"})
	box, enter := w.Create("ann", `{}`)
	for range 2 {
		var connected struct{ EnvdAccessToken string }
		if err := json.Unmarshal(w.Want(200, "", "GET", "/sandboxes/"+string(box.ID), "", apitest.E2BKey("ann")...), &connected); err != nil {
			t.Fatal(err)
		}
		enter[3] = connected.EnvdAccessToken
		w.Want(200, "", "GET", downloadURL(enter[3], distantFuture), "")
		w.Apply(state.RevokePortLinks{Task: box.ID})
		w.Want(200, "", "GET", "/files?path=/page.html", "", enter...) // the application goes on working
		w.Want(401, "links were revoked", "GET", downloadURL(enter[3], distantFuture), "")
	}
	enter[3] += "0"
	w.Want(401, "wrong", "GET", "/files?path=/page.html", "", enter...)
}

func TestASignedFileIsOnlyADownloadAndItsSignatureIsNotLogged(t *testing.T) {
	var log apitest.Records
	w := apitest.NewE2BWorldWith(t, func(c *apitest.Config) {
		c.Log = slog.New(slog.NewJSONHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}, access.Key{ID: "ann"})
	_, enter := w.Create("ann", `{}`)
	a, err := http.Get(w.URL + downloadURL(enter[3], distantFuture))
	if err != nil {
		t.Fatal(err)
	}
	a.Body.Close()
	for name, want := range map[string]string{"Content-Type": "application/octet-stream", "X-Content-Type-Options": "nosniff",
		"Content-Disposition": "attachment; filename=page.html", "Content-Security-Policy": "sandbox; default-src 'none'", "Cache-Control": "no-store"} {
		if got := a.Header.Get(name); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
	if all := fmt.Sprint(log.All(t, 2), w.Audit.All(t, 2)); strings.Contains(all, "v1_") || !strings.Contains(all, "file:/page.html") {
		t.Errorf("got %s, want the file without the signature", all)
	}
}

func TestWrongSignaturesSoonCauseNoSearch(t *testing.T) {
	w := newE2BWorld(t, access.Key{ID: "ann"})
	_, enter := w.Create("ann", `{}`)
	w.Want(200, "", "GET", "/files?path=/f", "", enter...)
	for tries, status := 0, 0; status != http.StatusTooManyRequests; tries++ {
		a, err := http.Get(w.URL + downloadURL("wrong", distantFuture))
		if err != nil || tries == 200 {
			t.Fatalf("got %d and %v after %d tries", status, err, tries)
		}
		a.Body.Close()
		status = a.StatusCode
	}
	w.Want(200, "", "GET", downloadURL(enter[3], distantFuture), "") // a sandbox in use needs none
}
