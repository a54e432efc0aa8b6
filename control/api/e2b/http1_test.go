package e2b

import (
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestClientsThatPreferHTTP1GetItUntilTheyNeedManyConnections(t *testing.T) {
	const h1, h2 = "http/1.1", "h2"
	s := httptest.NewUnstartedServer(http.NotFoundHandler())
	other := httptest.NewTLSServer(nil) // for its certificate
	other.Close()
	s.Config.TLSConfig = &tls.Config{Certificates: other.TLS.Certificates, NextProtos: []string{h2, h1}}
	closed := make(chan struct{}, 2*maxHTTP1)
	s.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			closed <- struct{}{}
		}
	}
	OfferHTTP1(s.Config)
	s.TLS, s.EnableHTTP2 = s.Config.TLSConfig, true
	s.StartTLS()
	t.Cleanup(s.Close)
	gets := func(want string, offers ...string) net.Conn {
		t.Helper()
		conn, err := tls.Dial("tcp", s.Listener.Addr().String(), &tls.Config{InsecureSkipVerify: true, NextProtos: offers})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		if got := conn.ConnectionState().NegotiatedProtocol; got != want {
			t.Fatalf("a client that offers %s got %s, want %s", offers, got, want)
		}
		return conn
	}
	gets(h1, h1, h2).Close()
	<-closed
	gets(h2, h2, h1)
	gets(h1, h1)
	for range maxHTTP1 { // none of the connections above counts
		gets(h1, h1, h2)
	}
	for _, c := range []struct{ sdk, want string }{{"e2b-js-sdk/2.34.0", h2}, {"e2b-python-sdk/2.45.1", h2}, {"e2b-python-sdk/2.34.0", h1}} {
		r, _ := http.NewRequest(http.MethodGet, s.URL, nil)
		r.Header.Set("User-Agent", c.sdk)
		a, err := s.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		a.Body.Close()
		gets(c.want, h1, h2)
		gets(h2, h2, h1)
	}
}
