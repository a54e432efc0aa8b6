package loopback

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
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
		r.blob = func(io.Reader) error { taken = true; return nil }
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
