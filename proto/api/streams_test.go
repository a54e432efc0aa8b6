package api

import (
	"io"
	"net/http"
	"sync/atomic"
	"testing"
)

func TestClosingAnOutputReaderSendsNoRequest(t *testing.T) {
	var requests atomic.Int32
	c := client(t, node(t, func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}))
	r, err := c.Output(t.Context(), "t1", Stdout, OutputOptions{Follow: true})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() {
		_, err := io.ReadAll(r)
		ended <- err
	}()
	r.Close()
	if err := <-ended; err == nil || requests.Load() != 1 {
		t.Errorf("got %v after %d requests, want an error after one", err, requests.Load())
	}
}
