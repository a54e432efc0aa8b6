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
	// An address is remembered for rememberCapped after its last request. At most maxCapped addresses are remembered.
	rememberCapped = 10 * time.Minute
	maxCapped      = 10_000
)

// cappedSDK matches the User-Agent of the SDK for Python up to 2.34. Its library httpcore opens one HTTP/2
// connection, and makes at most 100 calls over it whatever the server allows. Further ones wait for ever.
var cappedSDK = regexp.MustCompile(`^e2b-python-sdk/2\.([12]\d|3[0-4])\.`)

// OfferHTTP1 makes a TLS server choose HTTP/1.1 for the SDKs that cappedSDK matches, so that they open a connection for
// each call. A TLS handshake does not identify the SDK. But an SDK creates or connects to its sandbox before it opens the
// connection for commands, so its address is known by then. The server chooses HTTP/1.1 for clients at such an address
// that list HTTP/1.1 first. The order alone is not enough, because the JavaScript SDK also lists HTTP/1.1 first, and can
// make fewer concurrent calls with it.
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

// addresses is the set of addresses from which an SDK that matches cappedSDK has called recently.
type addresses struct {
	mu   sync.Mutex
	seen map[string]time.Time
}

func (a *addresses) add(address string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.seen) >= maxCapped {
		clear(a.seen) // active addresses are added again with their next request
	}
	a.seen[connlimit.Network(address)] = time.Now()
}

func (a *addresses) has(address string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return time.Since(a.seen[connlimit.Network(address)]) < rememberCapped
}
