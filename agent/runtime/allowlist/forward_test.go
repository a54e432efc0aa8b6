package allowlist

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"ecs/agent/runtime/allowlist/authority"
)

// The proxy must add its secret header to gRPC calls too, which requires support for HTTP/2 and trailers (see the
// GitHub issue docker/sbx-releases#574). The test also provokes a gRPC error, because its response has an unusual form:
// a single HEADERS frame that ends the stream.
func TestGRPCGetsItsHeader(t *testing.T) {
	w, ca := newWorld(t), must(authority.New([]byte("the public authority")))
	w.service.cfg.Roots = authority.LoadRoots(ca.PEM())
	server := grpc.NewServer(grpc.Creds(credentials.NewServerTLSFromCert(must(ca.For("good.test")))),
		grpc.UnaryInterceptor(func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			wantIn(t, fmt.Sprint(metadata.ValueFromIncomingContext(ctx, "authorization")), "[token]")
			return next(ctx, request)
		}))
	statuses := health.NewServer()
	healthpb.RegisterHealthServer(server, statuses)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(w.server) })
	defer serving.Wait()
	defer server.Stop()

	b := w.signedIn(bearer("token", "good.test"), "good.test")
	conn := must(grpc.NewClient("passthrough:///good.test:443", grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: b.roots})),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return b.tryDial("tcp4", web) })))
	defer conn.Close()
	client := healthpb.NewHealthClient(conn)
	wantIn(t, fmt.Sprint(client.Check(t.Context(), &healthpb.HealthCheckRequest{})), ":SERVING")
	wantIn(t, fmt.Sprint(client.Check(t.Context(), &healthpb.HealthCheckRequest{Service: "none"})), "code = NotFound")
	changes := must(client.Watch(t.Context(), &healthpb.HealthCheckRequest{}))
	wantIn(t, fmt.Sprint(changes.Recv()), ":SERVING")
	statuses.Shutdown()
	wantIn(t, fmt.Sprint(changes.Recv()), ":NOT_SERVING")
}

// FuzzURLAt checks that a forwarded request always names the host good.test, whatever URL the program has put into its
// request line.
func FuzzURLAt(f *testing.F) {
	for _, target := range []string{"/a|b?c", "//other.test/", "x:https://other.test/", "https://other.test", "x:?a", "*", "/%2F@other.test"} {
		f.Add(target)
	}
	f.Fuzz(func(t *testing.T, target string) {
		in, err := http.ReadRequest(bufio.NewReader(strings.NewReader("GET " + target + " HTTP/1.1\r\n\r\n")))
		var sent bytes.Buffer
		if err != nil || (&http.Request{URL: urlAt("good.test", in)}).Write(&sent) != nil {
			return
		}
		if out, err := http.ReadRequest(bufio.NewReader(&sent)); err != nil || out.Host != "good.test" || out.URL.Host+out.URL.Opaque != "" {
			t.Errorf("%q is sent as %+v: %v", target, out, err)
		}
	})
}

// The server closes its connection after every 25 requests, and no request may fail because of that. Another proxy has
// had this bug (see the GitHub issue cloudflare/cloudflared#1273).
func TestRequestsOutliveTheServersConnection(t *testing.T) {
	w := newWorld(t)
	s, c := w.site("h2"), w.signedIn(bearer("token", "good.test"), "good.test").client(web)
	var served atomic.Int64
	s.HandleFunc("/echo", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if served.Add(1)%25 == 0 {
			w.Header().Set("Connection", "close")
		}
		_, _ = w.Write(body)
	})
	wantIn(t, answer(c.Get("https://good.test/")), "[token]")
	var workers sync.WaitGroup
	for worker := range 10 {
		workers.Go(func() {
			for i := range 50 {
				body := fmt.Sprint(worker, " ", i)
				wantIn(t, answer(c.Post("https://good.test/echo", "", strings.NewReader(body))), "200 "+body)
			}
		})
	}
	workers.Wait()
}

func TestAKeptBodyIsWholeOrFails(t *testing.T) {
	for _, size := range []int{1, maxResent, maxResent + 1} {
		for _, sent := range []int{0, 1, size} {
			text := strings.Repeat("abc", size)[:size]
			r := must(http.NewRequest("POST", "/", strings.NewReader(text)))
			keepBody(r)
			must(io.ReadFull(r.Body, make([]byte, sent)))
			r.Body.Close()
			if got, err := io.ReadAll(must(r.GetBody())); (err != nil) != (sent > maxResent) || err == nil && string(got) != text {
				t.Errorf("after %d of %d bytes: got %d bytes and %v", sent, size, len(got), err)
			}
		}
	}
}

// A server may refuse an upload before the body is complete. The program must get that response, even if it is waiting
// for "100 Continue". The GitHub issue cloudflare/sandbox-sdk#814 describes this case in another proxy.
func TestAnEarlyResponseArrivesDuringAnUpload(t *testing.T) {
	w := newWorld(t)
	s, b := w.site(), w.signedIn(bearer("token", "good.test"), "good.test")
	s.HandleFunc("/full", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "full", http.StatusRequestEntityTooLarge) })
	for _, rest := range []string{"\r\nabc", "Expect: 100-continue\r\n\r\n"} {
		wantIn(t, b.send("good.test", "PUT /full HTTP/1.1\r\nHost: good.test\r\nContent-Length: 5000000\r\n"+rest), "413 full")
	}
}

func TestAProgramMayStopSendingAfterItsRequest(t *testing.T) {
	w := newWorld(t)
	s, b := w.site(), w.signedIn(bearer("token", "good.test"), "good.test")
	s.HandleFunc("/from", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header["X-Forwarded-For"], r.Header["X-Forwarded-Host"])
	})
	for range 10 {
		conn := tls.Client(b.dial(web), &tls.Config{ServerName: "good.test", RootCAs: b.roots})
		must(io.WriteString(conn, "GET /from HTTP/1.1\r\nHost: good.test\r\nX-Forwarded-For: 192.0.2.1\r\nX-Forwarded-Host: other.test\r\n\r\n"))
		must(0, conn.CloseWrite())
		wantIn(t, answer(http.ReadResponse(bufio.NewReader(conn), nil)), "200 [192.0.2.1] []")
	}
}

func TestOnlyUnansweredReadsArePaidFor(t *testing.T) {
	ours, theirs := net.Pipe()
	defer ours.Close()
	var echoing sync.WaitGroup
	defer echoing.Wait()
	defer theirs.Close()
	echoing.Go(func() { _, _ = io.Copy(theirs, theirs) })
	paid := 0
	conn := &metered{Conn: ours, throttle: func(steps int) error { paid += steps; return nil }}
	must(conn.Write(make([]byte, 4<<10)))
	for range 10 {
		must(conn.Read(make([]byte, 1)))
	}
	if paid != 6 {
		t.Errorf("paid %d steps for 10 reads after 4 KiB, want 6", paid)
	}
}
