package api_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	httpapi "ecs/control/api"
	"ecs/control/auth"
	"ecs/control/limit"
	"ecs/internal/access"
	"ecs/test/fake/apitest"
)

// goodCaller sends small requests with a valid key and returns their durations, sorted.
func goodCaller(t *testing.T, url string, count int) []time.Duration {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1}}
	defer client.CloseIdleConnections()
	took := make([]time.Duration, count)
	pace := time.NewTicker(5 * time.Millisecond)
	defer pace.Stop()
	for i := range took {
		<-pace.C
		req, err := http.NewRequest(http.MethodGet, url+"/v1.1/_noop", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.SetBasicAuth("good", "right")
		begun := time.Now()
		resp, err := client.Do(req)
		if err != nil {
			t.Fatalf("request %d with a valid key: %v", i, err)
		}
		_, _ = io.Copy(io.Discard, resp.Body) // only the status matters
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Fatalf("request %d with a valid key: got %d", i, resp.StatusCode)
		}
		took[i] = time.Since(begun)
	}
	slices.Sort(took)
	return took
}

// goodWorld returns a world with one key in the replicated state.
func goodWorld(t *testing.T) *apitest.World {
	ring := auth.NewKeyring(nil, access.Run, (&keysOnly{access.Key{ID: "good", Role: access.Run, Hash: auth.HashSecret("right")}}).record(t))
	return apitest.NewWorld(t, func(c *apitest.Config) {
		c.Auth, c.Policy().Limits = ring, limit.Limits{KeyRate: 1_000_000, AddressRate: 1_000_000}
	})
}

// halfOpen opens connections that start a request without ending it. It then sends one
// byte a second on each of them, until ctx ends.
func halfOpen(ctx context.Context, t *testing.T, addr string, count int, start string) {
	conns := make([]net.Conn, 0, count)
	defer func() {
		for _, c := range conns {
			c.Close()
		}
	}()
	for range count {
		c, err := net.DialTimeout("tcp", addr, time.Second)
		if err != nil {
			t.Error(err)
			return
		}
		conns = append(conns, c)
		_, _ = io.WriteString(c, start) // fails if the server has closed the connection to make room
	}
	next := time.NewTicker(time.Second / time.Duration(count))
	defer next.Stop()
	for i := 0; ; i++ {
		select {
		case <-next.C:
		case <-ctx.Done():
			return
		}
		_, _ = conns[i%len(conns)].Write([]byte("x")) // likewise
	}
}

const (
	slowHeader = "GET /v1.1/_noop HTTP/1.1\r\nHost: x\r\nX-Slow: "
	slowBody   = "POST /v1.1/tasks HTTP/1.1\r\nHost: x\r\nContent-Length: 5000\r\n\r\n{"
)

// More half-open connections than allowed must not prevent others from connecting.
func TestHalfOpenConnectionsDoNotBlockOthers(t *testing.T) {
	w := goodWorld(t)
	ctx, cancel := context.WithCancel(t.Context())
	var holding sync.WaitGroup
	holding.Go(func() { halfOpen(ctx, t, w.URL[len("http://"):], httpapi.MaxUnauthenticated+100, slowHeader) })
	goodCaller(t, w.URL, 50)
	cancel()
	holding.Wait()
}

// Connections over which only wrong secrets were sent stay unauthenticated. Otherwise,
// clients could use up the file descriptors with one request for each connection. The
// same applies to requests that exceed the limits of their key.
func TestOnlyAcceptedRequestsAuthenticateAConnection(t *testing.T) {
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.Policy().Limits = limit.Limits{KeyConcurrency: 1} })
	id := w.Submitted(apitest.Hello)
	addr := w.URL[len("http://"):]
	dial := func(path, authorization string, want int) net.Conn {
		t.Helper()
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: x\r\nAuthorization: %s\r\n\r\n", path, authorization)
		if want == 0 {
			return c
		}
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Fatalf("got %d, want %d", resp.StatusCode, want)
		}
		return c
	}
	const noop = "/v1.1/_noop"
	good := dial(noop, apitest.Basic(apitest.Bob, "b-secret"), http.StatusOK)
	guess := dial(noop, apitest.Basic(apitest.Bob, "wrong"), http.StatusUnauthorized)
	waits := dial("/v2/tasks/"+string(id)+"?wait=30s", apitest.Basic(apitest.Alice, "a-secret"), 0)
	apitest.Eventually(t, "alice's request to be in progress", func() bool {
		return httpapi.InProgress(w.Handler.Handler) == 1
	})
	beyond := dial(noop, apitest.Basic(apitest.Alice, "a-secret"), http.StatusTooManyRequests)
	time.Sleep(httpapi.AuthenticateWithin) // the server does not close a connection that is younger than this
	for range httpapi.MaxUnauthenticated {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	for name, c := range map[string]net.Conn{"with a wrong secret": guess, "beyond its key's limit": beyond} {
		c.SetReadDeadline(time.Now().Add(10 * time.Second))
		if _, err := c.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
			t.Errorf("the connection %s: got %v, want it closed", name, err)
		}
	}
	for name, c := range map[string]net.Conn{"with a valid key": good, "that waits for a task": waits} {
		c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
		if _, err := c.Read(make([]byte, 1)); !os.IsTimeout(err) {
			t.Errorf("the connection %s: got %v, want it open", name, err)
		}
	}
}

// TestSmuggledRequestsAreNotAnswered sends requests whose length is ambiguous. Each is
// followed by a request that is part of the body if the length is read differently.
func TestSmuggledRequestsAreNotAnswered(t *testing.T) {
	w := goodWorld(t)
	head := "POST /v1.1/tasks HTTP/1.1\r\nHost: x\r\nAuthorization: Basic Z29vZDpyaWdodA==\r\n"
	for name, request := range map[string]string{
		"CL.TE":                   head + "Content-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n" + smuggled,
		"TE.CL":                   head + "Transfer-Encoding: chunked\r\nContent-Length: 4\r\n\r\n0\r\n\r\n" + smuggled,
		"TE twice":                head + "Transfer-Encoding: chunked\r\nTransfer-Encoding: identity\r\n\r\n0\r\n\r\n" + smuggled,
		"TE list":                 head + "Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n" + smuggled,
		"TE unknown":              head + "Transfer-Encoding: xchunked\r\n\r\n" + smuggled,
		"TE with a tab":           head + "Transfer-Encoding:\tchunked\x0b\r\n\r\n0\r\n\r\n" + smuggled,
		"space before the colon":  head + "Transfer-Encoding : chunked\r\n\r\n0\r\n\r\n" + smuggled,
		"folded":                  head + "Transfer-Encoding:\r\n chunked\r\nContent-Length: 5\r\n\r\n0\r\n\r\n" + smuggled,
		"CL twice":                head + "Content-Length: 2\r\nContent-Length: 0\r\n\r\n{}" + smuggled,
		"CL list":                 head + "Content-Length: 2, 0\r\n\r\n{}" + smuggled,
		"CL signed":               head + "Content-Length: +2\r\n\r\n{}" + smuggled,
		"CL negative":             head + "Content-Length: -1\r\n\r\n" + smuggled,
		"CL hexadecimal":          head + "Content-Length: 0x2\r\n\r\n{}" + smuggled,
		"chunk size signed":       head + "Transfer-Encoding: chunked\r\n\r\n+2\r\n{}\r\n0\r\n\r\n" + smuggled,
		"chunk size with 0x":      head + "Transfer-Encoding: chunked\r\n\r\n0x2\r\n{}\r\n0\r\n\r\n" + smuggled,
		"chunk size too long":     head + "Transfer-Encoding: chunked\r\n\r\n00000000000000002\r\n{}\r\n0\r\n\r\n" + smuggled,
		"chunk ends in bare LF":   head + "Transfer-Encoding: chunked\r\n\r\n2\r\n{}\n0\r\n\r\n" + smuggled,
		"chunk line ends in LF":   head + "Transfer-Encoding: chunked\r\n\r\n2;x\n{}\r\n0\r\n\r\n" + smuggled,
		"chunk longer than it is": head + "Transfer-Encoding: chunked\r\n\r\n1\r\n{}\r\n0\r\n\r\n" + smuggled,
		"chunked under HTTP/1.0":  "POST /v1.1/tasks HTTP/1.0\r\nTransfer-Encoding: chunked\r\nConnection: keep-alive\r\n\r\n0\r\n\r\n" + smuggled,
		"two hosts":               "GET /v1.1/_noop HTTP/1.1\r\nHost: x\r\nHost: y\r\n\r\n" + smuggled,
		"no host":                 "GET /v1.1/_noop HTTP/1.1\r\n\r\n" + smuggled,
		"version unknown":         "GET /v1.1/_noop HTTP/9.9\r\nHost: x\r\n\r\n" + smuggled,
		"NUL in a header":         "GET /v1.1/_noop HTTP/1.1\r\nHost: x\r\nX: a\x00b\r\n\r\n" + smuggled,
		"CR in a header":          "GET /v1.1/_noop HTTP/1.1\r\nHost: x\r\nX: a\rb\r\n\r\n" + smuggled,
		"an unread body":          "GET /nope HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n" + smuggled,
	} {
		t.Run(name, func(t *testing.T) {
			conn, err := net.Dial("tcp", w.URL[len("http://"):])
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			conn.SetDeadline(time.Now().Add(10 * time.Second))
			if _, err := io.WriteString(conn, request); err != nil {
				t.Fatal(err)
			}
			in := bufio.NewReader(conn)
			first, err := http.ReadResponse(in, nil)
			if err != nil {
				return // the server closed the connection without an answer
			}
			_, _ = io.Copy(io.Discard, first.Body)
			first.Body.Close()
			if first.StatusCode < 400 {
				t.Errorf("got %d", first.StatusCode)
			}
			if second, err := http.ReadResponse(in, nil); err == nil {
				t.Errorf("the hidden request was answered with %d after %d", second.StatusCode, first.StatusCode)
			}
		})
	}
}

// smuggled is a request that the server must not answer.
const smuggled = "GET /v1.1/_noop HTTP/1.1\r\nHost: x\r\nAuthorization: Basic Z29vZDpyaWdodA==\r\n\r\n"
