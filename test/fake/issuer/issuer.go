// Package issuer runs an OpenID Connect issuer for tests. Its documents and signatures come from mockoidc, so that ECS
// is tested against code that others wrote.
package issuer

import (
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/oauth2-proxy/mockoidc"
)

// Audience is the audience of the tokens, unless a test chooses another.
const Audience = "ecs"

// Claims are the claims of a token. In a change, nil removes a claim.
type Claims = map[string]any

// Issuer is an issuer on a loopback port. Its methods may be called concurrently.
type Issuer struct {
	URL      string
	Requests atomic.Int64
	// Fault, if it is set, serves all requests.
	Fault atomic.Pointer[http.HandlerFunc]
	// Now is the clock for new tokens.
	Now func() time.Time

	t    testing.TB
	mu   sync.Mutex
	mock *mockoidc.MockOIDC
}

// Start starts an issuer that stops with the test. All issuers begin with the same key; see Rotate.
func Start(t testing.TB) *Issuer { return StartAt(t, "127.0.0.1:0") }

// StartAt is Start with a given address.
func StartAt(t testing.TB, address string) *Issuer {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	mock, err := mockoidc.NewServer(nil)
	if err != nil {
		t.Fatal(err)
	}
	i := &Issuer{t: t, mock: mock, Now: time.Now}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(i.serve)}}
	server.Start()
	t.Cleanup(server.Close)
	mock.Server = &http.Server{Addr: server.Listener.Addr().String()} // it only supplies the address
	i.URL = mock.Issuer()
	return i
}

func (i *Issuer) serve(w http.ResponseWriter, r *http.Request) {
	i.Requests.Add(1)
	if fault := i.Fault.Load(); fault != nil {
		(*fault)(w, r)
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if r.URL.Path == mockoidc.JWKSEndpoint {
		i.mock.JWKS(w, r)
	} else {
		i.mock.Discovery(w, r)
	}
}

// Rotate replaces the key, and withdraws the old one.
func (i *Issuer) Rotate() {
	pair, err := mockoidc.RandomKeypair(1024) // a longer key takes much longer to make and to use
	if err != nil {
		i.t.Fatal(err)
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.mock.Keypair = pair
}

// Keypair returns the present key.
func (i *Issuer) Keypair() *mockoidc.Keypair {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.mock.Keypair
}

// ClaimsOf returns the claims of a valid token for a verified address. Each of changes replaces or removes claims.
func (i *Issuer) ClaimsOf(address string, changes ...Claims) jwt.MapClaims {
	claims := jwt.MapClaims{"iss": i.URL, "aud": Audience, "sub": "id of " + address, "email": address,
		"email_verified": true, "iat": i.Now().Unix(), "exp": i.Now().Add(time.Hour).Unix()}
	for _, change := range changes {
		maps.Copy(claims, change)
	}
	maps.DeleteFunc(claims, func(_ string, value any) bool { return value == nil })
	return claims
}

// TokenOf returns a signed token with the result of ClaimsOf.
func (i *Issuer) TokenOf(address string, changes ...Claims) string {
	i.mu.Lock()
	defer i.mu.Unlock()
	token, err := i.mock.Keypair.SignJWT(i.ClaimsOf(address, changes...))
	if err != nil {
		i.t.Error(err)
	}
	return token
}

// Rule returns the JSON of an access rule for the team research with the role run, which has more members.
func (i *Issuer) Rule(members string) string {
	return fmt.Sprintf(`{"issuer":%q,"audience":%q,"team":"research","role":"run",%s}`, i.URL, Audience, members)
}
