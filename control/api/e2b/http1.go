package e2b

import (
	"crypto/tls"
	"net/http"
	"regexp"
	"sync"
	"time"

	"ecs/control/connlimit"
)

const (
	// An address is remembered for rememberCapped after its last request, and maxCapped of them at most.
	rememberCapped = 10 * time.Minute
	maxCapped      = 10_000
)

// cappedSDK matches the User-Agent of the SDK for Python up to 2.34. Its library httpcore opens one HTTP/2
// connection, and makes at most 100 calls over it whatever the server allows. Further ones wait for ever.
var cappedSDK = regexp.MustCompile(`^e2b-python-sdk/2\.([12]\d|3[0-4])\.`)

// OfferHTTP1 makes a server with TLS choose HTTP/1.1 for those SDKs, with which they open a connection for each
// call. A handshake does not say who calls, but an SDK creates its sandbox or connects to it before it opens the
// connection for commands. So the choice applies to the clients at its address that name HTTP/1.1 first. It
// must not apply to all such clients, because the SDK for JavaScript is one, and has fewer calls with HTTP/1.1.
func OfferHTTP1(s *http.Server) {
	capped := &addresses{seen: map[string]time.Time{}}
	next := s.Handler
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if cappedSDK.MatchString(r.UserAgent()) {
			capped.add(r.RemoteAddr)
		}
		next.ServeHTTP(w, r)
	})
	http1 := s.TLSConfig.Clone()
	http1.NextProtos = []string{"http/1.1"}
	s.TLSConfig = s.TLSConfig.Clone()
	s.TLSConfig.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if len(hello.SupportedProtos) > 0 && hello.SupportedProtos[0] == "http/1.1" && capped.has(hello.Conn.RemoteAddr().String()) {
			return http1, nil
		}
		return nil, nil
	}
}

// addresses are those from which such an SDK has called recently.
type addresses struct {
	mu   sync.Mutex
	seen map[string]time.Time
}

func (a *addresses) add(address string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.seen) >= maxCapped {
		clear(a.seen) // those that are in use come back with their next request
	}
	a.seen[connlimit.Network(address)] = time.Now()
}

func (a *addresses) has(address string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return time.Since(a.seen[connlimit.Network(address)]) < rememberCapped
}
