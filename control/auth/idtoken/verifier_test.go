package idtoken

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ecs/test/fake/issuer"
)

// scene is a verifier and an issuer with one clock.
type scene struct {
	*issuer.Issuer
	t        *testing.T
	verifier *Verifier
	now      time.Time
}

func newScene(t *testing.T) *scene {
	s := &scene{Issuer: issuer.Start(t), t: t, now: time.Now()}
	s.Now = func() time.Time { return s.now }
	s.verifier = NewVerifier(http.DefaultTransport, s.Now, slog.New(slog.DiscardHandler))
	return s
}

// want checks a token after some time, and compares the error and the number of requests that this causes.
func (s *scene) want(after time.Duration, token string, wantErr error, wantRequests int64) {
	s.t.Helper()
	s.now = s.now.Add(after)
	unchecked, err := Parse(token)
	if err == nil {
		_, err = s.verifier.Verify(s.t.Context(), unchecked)
	}
	if requests := s.Requests.Swap(0); !errors.Is(err, wantErr) || requests != wantRequests {
		s.t.Fatalf("got %v and %d requests, want %v and %d", err, requests, wantErr, wantRequests)
	}
}

func TestANewKeyWorksAndAWithdrawnOneEnds(t *testing.T) {
	s := newScene(t)
	first := s.TokenOf("a")
	s.want(0, first, nil, 2)
	s.Rotate()
	second := s.TokenOf("a")
	for range 100 { // the caller is asked to come back, and the issuer is left alone
		s.want(time.Millisecond, second, ErrUnavailable, 0)
	}
	s.want(FetchPause, second, nil, 2)
	s.want(FetchPause, first, errSignature, 2)
	s.Rotate()
	s.want(keysFresh-time.Second, second, nil, 0)
	s.want(time.Second, second, errSignature, 2)
}

func TestCachedKeysBridgeAnOutageForAnHour(t *testing.T) {
	s := newScene(t)
	token := s.TokenOf("a", issuer.Claims{"exp": s.now.Add(24 * time.Hour).Unix()})
	s.want(0, token, nil, 2)
	s.Fault.Store(new(http.HandlerFunc(http.NotFound)))
	s.want(keysUsable-time.Second, token, nil, 1)
	s.want(time.Second, token, ErrUnavailable, 0)
	s.Fault.Store(nil)
	s.want(FetchPause, token, nil, 2)
}

func TestRedirectsAndEndlessResponsesAreRefused(t *testing.T) {
	s, elsewhere := newScene(t), issuer.Start(t)
	s.Fault.Store(new(http.HandlerFunc(http.RedirectHandler(elsewhere.URL, http.StatusFound).ServeHTTP)))
	s.want(0, s.TokenOf("a"), ErrUnavailable, 1)
	if elsewhere.Requests.Load() > 0 {
		t.Error("the redirect was followed")
	}
	keys, _ := s.Keypair().JWKS()
	for padding, want := range map[int]error{maxDocument: ErrUnavailable, 1: nil} {
		s.Fault.Store(new(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `%s{"issuer":%q,"jwks_uri":%[2]q,%s`, strings.Repeat(" ", padding), s.URL, keys[1:])
		})))
		requests := map[error]int64{nil: 2, ErrUnavailable: 1}[want]
		s.want(keysUsable, s.TokenOf("a", issuer.Claims{"exp": 1 << 33}), want, requests)
	}
}

// inMemory serves requests for any host without a network.
type inMemory func(*http.Request) (body string, err error)

func (f inMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := f(r)
	if err != nil {
		return nil, err
	}
	recorder := httptest.NewRecorder()
	io.WriteString(recorder, body)
	return recorder.Result(), nil
}

func TestAnIssuerThatHangsIsGivenUp(t *testing.T) {
	unchecked, _ := Parse(issuer.Start(t).TokenOf("a"))
	synctest.Test(t, func(t *testing.T) {
		hang := inMemory(func(r *http.Request) (string, error) {
			<-r.Context().Done()
			return "", r.Context().Err()
		})
		began := time.Now()
		_, err := NewVerifier(hang, time.Now, slog.New(slog.DiscardHandler)).Verify(t.Context(), unchecked)
		if !errors.Is(err, ErrUnavailable) || time.Since(began) != fetchTimeout {
			t.Errorf("got %v after %s", err, time.Since(began))
		}
	})
}

func TestGooglesIssuerMayLackItsScheme(t *testing.T) {
	s := newScene(t)
	keys, _ := s.Keypair().JWKS()
	s.verifier.client = newClient(inMemory(func(r *http.Request) (string, error) {
		if r.URL.Host == "keys.test" {
			return string(keys), nil
		}
		return `{"issuer":"https://accounts.google.com","jwks_uri":"https://keys.test/"}`, nil
	}))
	for _, name := range []string{"accounts.google.com", Google} {
		s.want(0, s.TokenOf("a", issuer.Claims{"iss": name}), nil, 0)
	}
}

func FuzzParse(f *testing.F) {
	id := issuer.Start(f)
	keys, _ := id.Keypair().JWKS()
	f.Add(id.TokenOf("a"), keys[len(`{"keys":[`):len(keys)-2])
	f.Add("eyJhbGciOiJub25lIn0.e30.", []byte(`{"kty":"oct","k":"YQ"}`))
	f.Fuzz(func(t *testing.T, token string, key []byte) {
		if u, err := Parse(token); err == nil && strings.Contains("none HS256", u.signed.Signatures[0].Header.Algorithm) {
			t.Errorf("accepted %q", token)
		}
		for _, k := range signingKeys([]json.RawMessage{key}) {
			if _, isShared := k.Key.([]byte); isShared {
				t.Errorf("accepted %s", key)
			}
		}
	})
}

func TestAResponseWithoutKeysCountsAsAnOutage(t *testing.T) {
	s := newScene(t)
	token := s.TokenOf("a")
	s.want(0, token, nil, 2)
	broken := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/keys" {
			fmt.Fprint(w, `{"error":"maintenance"}`)
			return
		}
		fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":"http://%s/keys"}`, s.URL, r.Host)
	})
	s.Fault.Store(&broken)
	s.want(keysFresh, token, nil, 2)
}
