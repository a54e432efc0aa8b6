package registry

import (
	"maps"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"time"
)

const (
	// refusedFor is how long a refused login is not repeated. Registries lock an account after a few failed logins.
	refusedFor = time.Minute
	// longestRetryAfter limits how long a server can keep a caller from sending requests.
	longestRetryAfter = time.Hour
	// maxTokens limits the number of repositories for which an account keeps a token.
	maxTokens = 64
)

type accountKey struct{ caller, host, version string }

// account is what a Client remembers about one caller at one server. It is safe for concurrent use.
type account struct {
	// loggingIn is a semaphore with one slot. Concurrent requests share one login, and a wrong password is sent once.
	loggingIn chan struct{}

	mu    sync.Mutex
	state accountState
	// tokens maps the path of a repository to its token.
	tokens map[string]token
}

// accountState holds the fields of an account that can be copied.
type accountState struct {
	// route is how the server was last reached. It is zero if that is unknown.
	route route
	// challenge is the server's last request for authentication. It is zero if the server has not asked.
	challenge challenge
	// pinged is the last time at which the root of the API was requested to look for a challenge.
	pinged time.Time
	// badHead means that the server has responded to HEAD with a digest that it does not serve.
	badHead bool
	// refusal is the server's response to a login with wrong credentials. It is valid until refusedUntil.
	refusal      error
	refusedUntil time.Time
	// throttled is the server's last response with the header Retry-After. No request is sent before notBefore.
	throttled error
	notBefore time.Time
}

// token is the value of an Authorization header.
type token struct {
	header          string
	issued, expires time.Time
}

func newAccount() *account {
	return &account{loggingIn: make(chan struct{}, 1), tokens: make(map[string]token)}
}

func (a *account) read() accountState {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.state
}

func (a *account) update(change func(*accountState)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(&a.state)
}

// token returns the token for a repository, or the zero value if there is no valid one.
func (a *account) token(path string) token {
	a.mu.Lock()
	defer a.mu.Unlock()
	if t := a.tokens[path]; time.Now().Before(t.expires) {
		return t
	}
	return token{}
}

func (a *account) keepToken(path string, t token) {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.tokens, func(_ string, old token) bool { return time.Now().After(old.expires) })
	if len(a.tokens) >= maxTokens {
		clear(a.tokens)
	}
	a.tokens[path] = t
}

// obey records the header Retry-After of a response that has caused err. It adds a random delay, so that the nodes of a
// cluster do not all return at the same moment.
func (a *account) obey(header http.Header, err error) {
	delay := retryAfter(header)
	if delay <= 0 {
		return
	}
	end := time.Now().Add(delay + rand.N(max(time.Second, delay/4)))
	a.update(func(s *accountState) {
		if end.After(s.notBefore) {
			s.throttled = err
			s.notBefore = end
		}
	})
}

// retryAfter returns the delay that the header Retry-After asks for, at most longestRetryAfter. It returns 0 if the
// header is missing or invalid.
func retryAfter(header http.Header) time.Duration {
	text := header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(text, 10, 64); err == nil {
		return time.Duration(min(seconds, uint64(longestRetryAfter/time.Second))) * time.Second
	}
	at, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	// The server's own time is the better reference, because the clocks of the two machines may differ.
	now, err := http.ParseTime(header.Get("Date"))
	if err != nil {
		now = time.Now()
	}
	return min(max(at.Sub(now), 0), longestRetryAfter)
}
