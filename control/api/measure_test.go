//go:build measure

package api_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// These tests compare times, so they need a machine without other load and belong to no tier. To run them:
//
//	go test -tags measure -count 1 -v -run SlowValidKeysDown ./control/api

func p99(sorted []time.Duration) time.Duration { return sorted[len(sorted)*99/100] }

// compare checks that load does not double the p99 of requests with a valid key.
func compare(t *testing.T, url string, load func(ctx context.Context)) {
	t.Helper()
	goodCaller(t, url, 100) // warm up
	quiet := goodCaller(t, url, 1000)
	ctx, cancel := context.WithCancel(t.Context())
	var loading sync.WaitGroup
	loading.Go(func() { load(ctx) })
	loaded := goodCaller(t, url, 1000)
	cancel()
	loading.Wait()
	t.Logf("quiet p50 %v p99 %v, loaded p50 %v p99 %v", quiet[500], p99(quiet), loaded[500], p99(loaded))
	if p99(loaded) >= 2*p99(quiet) {
		t.Errorf("p99 is %v under load and %v without, want less than twice that", p99(loaded), p99(quiet))
	}
}

func TestGuessingDoesNotSlowValidKeysDown(t *testing.T) {
	w := goodWorld(t)
	compare(t, w.URL, func(ctx context.Context) {
		client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 20, MaxConnsPerHost: 20}}
		defer client.CloseIdleConnections()
		var guesses sync.WaitGroup
		defer guesses.Wait()
		var sent atomic.Int64
		begun := time.Now()
		defer func() { t.Logf("%.0f wrong secrets a second", float64(sent.Load())/time.Since(begun).Seconds()) }()
		for pace := time.NewTicker(time.Millisecond); ; {
			select {
			case <-pace.C:
			case <-ctx.Done():
				pace.Stop()
				return
			}
			guesses.Go(func() {
				req, _ := http.NewRequest(http.MethodGet, w.URL+"/v1.1/_noop", nil) // the URL is valid
				req.SetBasicAuth("good", fmt.Sprint("wrong", sent.Load()))
				if resp, err := client.Do(req); err == nil {
					_, _ = io.Copy(io.Discard, resp.Body)
					resp.Body.Close()
					sent.Add(1)
				}
			})
		}
	})
}

func TestHalfOpenConnectionsDoNotSlowValidKeysDown(t *testing.T) {
	w := goodWorld(t)
	for name, start := range map[string]string{"headers": slowHeader, "bodies": slowBody} {
		t.Run(name, func(t *testing.T) {
			compare(t, w.URL, func(ctx context.Context) { halfOpen(ctx, t, w.URL[len("http://"):], 2000, start) })
		})
	}
}
