package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"
)

func TestAResumeShowsItsDownloadAndThenItsEnd(t *testing.T) {
	var seen atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		task := Task{ID: "t", State: StateAssigned, ImageProgress: &ImageProgress{DoneBytes: 1 << 20, TotalBytes: 4 << 20}}
		if seen.Load() {
			task = Task{ID: "t", State: StateRunning}
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(task)
	}))
	defer server.Close()
	var shown []string
	client, err := New([]string{server.URL}, "key", "secret", WithImageProgress(func(id string, p *ImageProgress) {
		shown = append(shown, fmt.Sprint(id, ": ", p))
		seen.Store(true)
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err = client.Sandbox("t").Resume(ctx, 0)
	if want := []string{"t: 1.0 MiB of 4.0 MiB (25%)", "t: <nil>"}; err != nil || !slices.Equal(shown, want) {
		t.Errorf("got %q and %v, want %q", shown, err, want)
	}
}
