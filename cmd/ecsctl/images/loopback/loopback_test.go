package loopback

import (
	"cmp"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/system"
)

func TestOnlyAnEngineOnThisLoopbackPushes(t *testing.T) {
	here, _ := os.Hostname()
	for i, info := range []system.Info{
		{Name: here, Driver: "overlay2"},
		{Name: "docker-desktop", Driver: "overlayfs"},
		{Name: here, Driver: "overlay2", SecurityOptions: []string{"name=cgroupns", "name=rootless"}},
		{Name: here, Driver: "overlay"},
	} {
		if got := sharesLoopback(info); got != (i == 0) {
			t.Errorf("engine %d: got %v", i, got)
		}
	}
}

func TestTheRegistryNeedsItsSecret(t *testing.T) {
	for repository, want := range map[string]bool{"a/secret": true, "a/secre": false, "a/secrets": false, "a": false} {
		taken := false
		r := &registry{repository: "a/secret", silence: time.NewTimer(time.Hour), progress: io.Discard}
		r.blob = func(string, io.Reader) error { taken = true; return nil }
		answer := httptest.NewRecorder()
		r.serve(t.Context(), answer, httptest.NewRequest(http.MethodPatch, "/v2/"+repository+"/blobs/uploads/", strings.NewReader("layer")))
		if taken != want || (answer.Code == http.StatusNotFound) == want {
			t.Errorf("%s: got status %d, and taken is %v", repository, answer.Code, taken)
		}
	}
}

func TestThePushGoesDownToTheLowestWantedLayer(t *testing.T) {
	for wanted, want := range map[string]string{"d": "d", "b": "bd", "cd": "cbd", "a": "abcbd"} {
		if got := strings.Join(downTo(strings.Split("abcbd", ""), strings.Split(wanted, "")), ""); got != want {
			t.Errorf("%s: got %s, want %s", wanted, got, want)
		}
	}
}

// manifestOf returns a manifest with a blob for each hexadecimal digit. The blob's digest repeats that digit.
func manifestOf(digits string) string {
	var layers []string
	for _, digit := range digits {
		layers = append(layers, `{"digest":"sha256:`+strings.Repeat(string(digit), 64)+`"}`)
	}
	return `{"layers":[` + strings.Join(layers, ",") + `]}`
}

// plainManifest matches what manifestOf returns, with any digests. Nothing is wrong with such a manifest.
var plainManifest = regexp.MustCompile(`^\{"layers":\[(\{"digest":"sha256:[0-9a-f]{64}"\},)*\{"digest":"sha256:[0-9a-f]{64}"\}\]\}$`)

// Each character of all and wanted is a layer. The blob of a layer is the one at the same position in the manifest.
func FuzzAManifestYieldsOnlyWantedLayers(f *testing.F) {
	f.Add(manifestOf("123"), "abc", "a")
	f.Add(manifestOf("123"), "abc", "b")
	f.Add(manifestOf("123"), "abc", "cb")
	f.Add(manifestOf("123"), "abc", "x")
	f.Add(manifestOf("121"), "aba", "a") // A layer occurs twice.
	f.Add(manifestOf("123"), "aba", "a") // It was compressed in two ways.
	f.Add(manifestOf("11"), "ab", "ab")  // One blob is said to be two layers.
	f.Add(manifestOf("1"), "ab", "a")
	f.Add(manifestOf("123"), "ab", "b")
	f.Add(`{"layers":[{},{}]}`, "ab", "b")
	f.Add(`{"layers":[{"digest":"sha256:1"}]}`, "a", "a")
	f.Fuzz(func(t *testing.T, manifest, all, wanted string) {
		layers, wantedLayers := strings.Split(all, ""), strings.Split(wanted, "")
		got, err := blobsOf(strings.NewReader(manifest), layers, wantedLayers)

		var read struct{ Layers []struct{ Digest string } }
		fits := json.NewDecoder(strings.NewReader(manifest)).Decode(&read) == nil && len(read.Layers) == len(layers)
		switch {
		case err != nil && fits && plainManifest.MatchString(manifest):
			t.Fatalf("got %v, want the manifest accepted", err)
		case err != nil:
			return
		case !fits:
			t.Fatalf("got %v, want an error, because the manifest does not have %d layers", got, len(layers))
		}

		want := map[string][]string{} // A blob at several positions may stand for the layer at any of them.
		for i, blob := range read.Layers {
			if slices.Contains(wantedLayers, layers[i]) {
				digest := cmp.Or(blob.Digest, ":") // This is how a missing digest is printed.
				want[digest] = append(want[digest], layers[i])
			}
		}
		if !maps.EqualFunc(want, got, slices.Contains) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
