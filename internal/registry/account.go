package registry

import (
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
	// maxRepositories limits the number of repositories about which an account remembers something.
	maxRepositories = 64
)

type accountKey struct{ caller, host, version string }

// account is what a Client remembers about one caller at one server. It is safe for concurrent use.
type account struct {
	// loggingIn is a semaphore with one slot. It lets concurrent requests share one token.
	loggingIn chan struct{}
	// trying is a semaphore with one slot. It lets only one request at a time try a password that may be wrong.
	trying chan struct{}

	mu    sync.Mutex
	state accountState
	// repositories is indexed by a repository's path.
	repositories map[string]repositoryState
}

// accountState holds the fields of an account that can be copied.
type accountState struct {
	// route is how the server was last reached. It is zero if that is unknown.
	route route
	// challenge is the server's last request for authentication. It is zero if the server has not asked.
	challenge challenge
	// pinged is the last time at which the root of the API was requested to look for a challenge.
	pinged time.Time
	// accepted means that the last request with credentials has succeeded.
	accepted bool
	// checked is the last time at which the credentials were tried without naming a repository.
	checked time.Time
	// refusal is set if the credentials themselves are wrong.
	refusal refusal
	// throttled is the server's last response with the header Retry-After. No request is sent before notBefore.
	throttled error
	notBefore time.Time
}

// repositoryState is what an account remembers about one repository.
type repositoryState struct {
	token token
	// refusal is set if the credentials give no access to this repository.
	refusal refusal
	// Before noHeadUntil, tags are resolved by GET. See Repository.distrustHead.
	noHeadUntil time.Time
}

// refusal is a server's response to a login. Before the time until, it is returned in place of another login.
type refusal struct {
	err   error
	until time.Time
}

func newRefusal(err error) refusal { return refusal{err: err, until: time.Now().Add(refusedFor)} }

// current returns the refusal's error, or nil if it has expired.
func (r refusal) current() error {
	if time.Now().Before(r.until) {
		return r.err
	}
	return nil
}

// token is the value of an Authorization header.
type token struct {
	header          string
	issued, expires time.Time
	// accepted means that a request with the token has succeeded.
	accepted bool
}

func newAccount() *account {
	return &account{
		loggingIn:    make(chan struct{}, 1),
		trying:       make(chan struct{}, 1),
		repositories: make(map[string]repositoryState),
	}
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

func (a *account) repository(path string) repositoryState {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.repositories[path]
}

func (a *account) updateRepository(path string, change func(*repositoryState)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	state, known := a.repositories[path]
	if !known && len(a.repositories) >= maxRepositories {
		clear(a.repositories)
	}
	change(&state)
	a.repositories[path] = state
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
