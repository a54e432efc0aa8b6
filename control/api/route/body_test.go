package route_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/api/route"
	"ecs/proto/api"
	"ecs/test/simulation/memnet"
)

// upload is the connection of a client that has sent the headers of a request.
type upload struct {
	net.Conn
	t  *testing.T
	in *bufio.Reader
}

// connect returns a connection to a server in memory that has one route.
func connect(t *testing.T, limit route.BodyLimit, handle func(*route.Request) error) net.Conn {
	network := memnet.New(1)
	l, err := network.Host("server").Listen(80)
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{ReadTimeout: route.ReadTimeout, Handler: http.HandlerFunc(func(w http.ResponseWriter, plain *http.Request) {
		r := route.NewRequest(w, plain, time.Now())
		r.Route = &route.Route{Body: limit}
		if err := handle(r); err != nil {
			(&route.Problems{Log: slog.New(slog.DiscardHandler)}).Write(w, r, err)
		}
	})}
	s.Protocols = new(http.Protocols)
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetUnencryptedHTTP2(true)
	go s.Serve(l)
	t.Cleanup(func() { s.Shutdown(context.Background()) })
	conn, err := network.Host("client").Dial(t.Context(), "tcp", "server:80")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// uploading serves one route in a synctest bubble, and lets test continue a request with these headers.
func uploading(t *testing.T, limit route.BodyLimit, handle func(*route.Request) error, headers string, test func(upload)) {
	synctest.Test(t, func(t *testing.T) {
		conn := connect(t, limit, handle)
		fmt.Fprintf(conn, "PUT / HTTP/1.1\r\nHost: x\r\n%s\r\n\r\n", headers)
		test(upload{conn, t, bufio.NewReader(conn)})
	})
}

// want checks the next answer, and reports whether the connection stays open after it.
func (u upload) want(status int, text string) (open bool) {
	u.t.Helper()
	a, err := http.ReadResponse(u.in, nil)
	if err != nil {
		u.t.Fatal(err)
	}
	defer a.Body.Close()
	if got, err := io.ReadAll(a.Body); err != nil || a.StatusCode != status || !strings.Contains(string(got), text) {
		u.t.Errorf("got %d %s, %v, want %d with %q", a.StatusCode, got, err, status, text)
	}
	return !a.Close
}

func readAll(r *route.Request) error {
	_, err := r.ReadBody()
	return err
}

func TestOnlyThePausesOfAStreamedBodyAreLimited(t *testing.T) {
	uploading(t, route.Tar, readAll, "Content-Length: 10", func(u upload) {
		for range 10 {
			time.Sleep(29 * time.Second)
			io.WriteString(u, "x")
		}
		u.want(200, "")
	})
	uploading(t, route.Tar, readAll, "Content-Length: 10", func(u upload) {
		began := time.Now()
		io.WriteString(u, "x")
		u.want(400, "the files of a task did not arrive as a whole: nothing came for 30s")
		if took := time.Since(began); took != 30*time.Second {
			u.t.Errorf("the refusal came after %s", took)
		}
	})
}

// With HTTP/2, a deadline that expires between two reads would break the body.
func TestTheReceiverOfAStreamedBodyMayPause(t *testing.T) {
	slowly := func(r *route.Request) error {
		body, err := r.OpenBody()
		for err == nil {
			time.Sleep(time.Hour)
			_, err = body.Read(make([]byte, 1<<20))
		}
		if err != io.EOF {
			return err
		}
		time.Sleep(time.Hour)
		return r.Context().Err()
	}
	uploadOverHTTP2(t, route.Tar, slowly)
}

func TestTheBytesOfAReadExtendTheDeadlineAtOnce(t *testing.T) {
	uploadOverHTTP2(t, route.BodyLimit{Bytes: 1 << 30, Within: time.Hour}, func(r *route.Request) error {
		body, err := r.OpenBody()
		if err != nil {
			return err
		}
		body.Read(make([]byte, 4096))
		time.Sleep(12 * time.Second) // a body may take 10 s, and one more for each KiB
		_, err = io.Copy(io.Discard, body)
		return err
	})
}

// uploadOverHTTP2 sends a large body, and expects that the handler succeeds.
func uploadOverHTTP2(t *testing.T, limit route.BodyLimit, handle func(*route.Request) error) {
	synctest.Test(t, func(t *testing.T) {
		conn := connect(t, limit, handle)
		client := &http.Transport{Protocols: new(http.Protocols), DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}
		client.Protocols.SetUnencryptedHTTP2(true)
		r, _ := http.NewRequest(http.MethodPut, "http://server/", bytes.NewReader(make([]byte, 4<<20))) // more than the server buffers
		a, err := client.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Body.Close()
		if got, _ := io.ReadAll(a.Body); a.StatusCode != http.StatusOK {
			t.Errorf("got %d %s", a.StatusCode, got)
		}
	})
}

func TestABodyIsLimitedWithAndWithoutItsLength(t *testing.T) {
	const refusal = "the body may have at most 1KiB"
	for _, limit := range []route.BodyLimit{route.UpTo(1024), {Bytes: 1024, Streamed: true}} {
		chunked := func(size, status int, text string) {
			uploading(t, limit, readAll, "Transfer-Encoding: chunked", func(u upload) {
				fmt.Fprintf(u, "%x\r\n%s\r\n0\r\n\r\n", size, strings.Repeat("x", size))
				u.want(status, text)
			})
		}
		chunked(1024, 200, "")
		chunked(1025, 413, refusal)
		uploading(t, limit, readAll, "Content-Length: 1025\r\nExpect: 100-continue", func(u upload) { u.want(413, refusal) })
	}
}

func TestABodyIsDrainedOnlyIfItsClientSendsIt(t *testing.T) {
	const size = 1 << 20 // net/http would not drain that much by itself
	length, expect := fmt.Sprint("Content-Length: ", size), "\r\nExpect: 100-continue"
	refuseAfter := func(bytes int64) func(*route.Request) error {
		return func(r *route.Request) error {
			body, err := r.OpenBody()
			if err != nil {
				return err
			}
			io.CopyN(io.Discard, body, bytes)
			r.Drain(body)
			return route.Refusal(api.CodeStale, "too late")
		}
	}
	sendAll := func(u upload) {
		if _, err := u.Write(make([]byte, size)); !u.want(409, "too late") || err != nil {
			u.t.Errorf("the connection was closed; sending the body returned %v", err)
		}
	}
	uploading(t, route.Tar, refuseAfter(0), length, sendAll)
	uploading(t, route.Tar, refuseAfter(0), length+expect, func(u upload) { u.want(409, "too late") })
	uploading(t, route.Tar, refuseAfter(1), length+expect, func(u upload) {
		u.want(100, "")
		sendAll(u)
	})
}

func TestARefusedUploadIsDrainedWhileItArrives(t *testing.T) {
	const pause = route.DrainTimeout / 2
	for pieces, want := range map[int]time.Duration{10: 10*pause + route.DrainTimeout, 100: route.ReadTimeout} {
		refuse := func(r *route.Request) error {
			r.DrainUpload()
			if took := time.Since(r.Start); took != want {
				t.Errorf("%d pieces were drained for %s, want %s", pieces, took, want)
			}
			return route.Refusal(api.CodeStale, "too late")
		}
		uploading(t, route.Tar, refuse, "Content-Length: 1000", func(u upload) {
			for range min(pieces, int(route.ReadTimeout/pause)) {
				time.Sleep(pause)
				io.WriteString(u, "x")
			}
			u.want(409, "too late")
		})
	}
	uploadOverHTTP2(t, route.Tar, func(r *route.Request) error {
		r.DrainUpload()
		if n, err := r.Body.Read(make([]byte, 1)); n > 0 || err != io.EOF {
			t.Errorf("with HTTP/2, a part of the body is left: %v", err)
		}
		return nil
	})
}
