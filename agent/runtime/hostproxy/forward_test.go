package hostproxy

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"ecs/agent/runtime/hostproxy/authority"
)

// gRPC needs HTTP/2 and trailers (docker/sbx-releases#574), and sends an error as headers that end the stream.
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

// Whatever the target of a request is, the server reads no other host from the request that it gets.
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
