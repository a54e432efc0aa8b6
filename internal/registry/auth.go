package registry

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"net/http"
	"slices"
	"time"

	"ecs/internal/wait"
)

const (
	// pingEvery limits how often the root of a server's API is requested to look for a challenge.
	pingEvery = time.Minute
	// maxSends limits how often one request is sent: without a token, with an outdated one, and with a new one.
	maxSends = 3
)

// errNoBackend means that a server which is known as a registry responds like a gateway without that registry.
var errNoBackend = errors.New("it responds with status 404 to everything")

// loginError is a failure of the login, as opposed to one of the request for which the login was needed.
type loginError struct{ error }

func (e loginError) Unwrap() error { return e.error }

// send sends a request, and logs in if the server demands that. It returns a response only if the status is a
// success. For another status, the error is a *statusError.
func (s *server) send(ctx context.Context, q request) (*http.Response, error) {
	var rejected token
	for sends := 1; ; sends++ {
		resp, used, err := s.sendOnce(ctx, q, rejected)
		failed, responded := errors.AsType[*statusError](err)
		if !responded || failed.redirected || errors.As(err, new(loginError)) {
			return resp, err
		}
		if sends < maxSends && s.mayNeedLogin(ctx, failed, used) {
			rejected = used
			continue
		}
		if q.method == http.MethodGet && failed.isBareNotFound() && s.lacksBackend(ctx) {
			return nil, errNoBackend
		}
		return nil, failed
	}
}

// sendOnce sends a request once, and also returns the token that it has used. It does not reuse the token in rejected.
func (s *server) sendOnce(ctx context.Context, q request, rejected token) (*http.Response, token, error) {
	state := s.account.read()
	withPassword := state.challenge.basic && s.credentials().Password != ""
	if withPassword && !state.accepted {
		if err := wait.Send(ctx, s.account.trying, struct{}{}); err != nil {
			return nil, token{}, err
		}
		defer func() { <-s.account.trying }()
	}
	used, err := s.authorize(ctx, q.tokenWithin, rejected)
	if err != nil {
		return nil, used, loginError{err}
	}
	resp, err := s.exchange(ctx, q, used.header)
	if err != nil {
		return nil, used, err
	}
	failed := s.check(resp)
	if failed == nil {
		s.noteAccepted(used)
		return resp, used, nil
	}
	failed.redirected = !sameServer(resp.Request.URL, s.Host)
	if withPassword && failed.refused() && !failed.redirected && !q.isBlob {
		// Some registries refuse only HEAD, so that alone says nothing about the repository.
		return nil, used, s.noteRefusal(ctx, failed, q.method == http.MethodGet)
	}
	return nil, used, failed
}

// check returns nil if a response has a status of success. Otherwise it closes the response, and obeys its header
// Retry-After.
func (s *server) check(resp *http.Response) *statusError {
	if resp.StatusCode/100 == 2 {
		return nil
	}
	failed := readStatusError(resp)
	if failed.temporary() {
		s.account.obey(resp.Header, failed)
	}
	return failed
}

// mayNeedLogin reports whether a failed request may succeed after a new login. used is the token that the request had.
func (s *server) mayNeedLogin(ctx context.Context, failed *statusError, used token) bool {
	if used.header == "" {
		// Some registries hide their repositories behind status 404.
		if !failed.refused() && failed.status != http.StatusNotFound {
			return false
		}
		asked := s.learnChallenge(ctx, failed.challenge)
		return asked.bearer || asked.basic && s.credentials().Password != ""
	}
	// ECR Public reports an expired token with status 400.
	if !failed.refused() && failed.status != http.StatusBadRequest || !s.learnChallenge(ctx, failed.challenge).bearer {
		return false
	}
	// A token that has worked may have expired. One that has never worked may be from before the caller was given
	// access, but it may also come from a wrong password, which must not be repeated often.
	age := time.Since(used.issued)
	return used.accepted || age > checkTokenWithin || age > time.Second && s.credentials() == Credentials{}
}

// learnChallenge returns how the server wants callers to log in. sent is the challenge with which the server has just
// refused a request, and may be zero. Some registries send their challenge only for the root of the API, where Docker
// Engine looks for it.
func (s *server) learnChallenge(ctx context.Context, sent challenge) challenge {
	none := challenge{}
	state := s.account.read()
	asked := cmp.Or(sent, state.challenge)
	if asked == none && time.Since(state.pinged) >= pingEvery {
		resp, err := s.exchange(ctx, rootRequest, "")
		if err != nil {
			return none
		}
		asked = parseChallenge(resp.Header)
		discard(resp)
		if asked == none {
			s.account.update(func(a *accountState) { a.pinged = time.Now() })
		}
	}
	if asked != none {
		s.account.update(func(a *accountState) { a.challenge = asked })
	}
	return asked
}

// lacksBackend reports whether a known registry responds to the root of its API with a web server's status 404. A
// gateway such as Traefik does that while the registry behind it is down.
func (s *server) lacksBackend(ctx context.Context) bool {
	if !s.isRegistry() {
		return false
	}
	resp, err := s.exchange(ctx, rootRequest, "")
	return err == nil && readStatusError(resp).isBareNotFound()
}

func (s *server) credentials() Credentials {
	if s.Anonymous {
		return Credentials{}
	}
	return s.target.Credentials
}

// authorize returns the token for the next request, and logs in if necessary. The token is zero if the server has not
// asked for one. A cached token is not reused if it equals rejected. If within is not 0 and the caller has credentials,
// a cached token is also not reused if it is older than within.
func (s *server) authorize(ctx context.Context, within time.Duration, rejected token) (token, error) {
	if t, known, err := s.knownToken(within, rejected); known {
		return t, err
	}
	if err := wait.Send(ctx, s.account.loggingIn, struct{}{}); err != nil {
		return token{}, err
	}
	defer func() { <-s.account.loggingIn }()
	if t, known, err := s.knownToken(within, rejected); known {
		return t, err // Another request has just logged in.
	}

	t, err := s.requestOwnToken(ctx, s.target.Path)
	if err == nil {
		s.account.updateRepository(s.target.Path, func(r *repositoryState) { r.token = t })
		return t, nil
	}
	if isRefusal(err) && s.credentials() != (Credentials{}) {
		err = s.noteRefusal(ctx, err, true)
	}
	// The challenge itself may be wrong, and the registry's operator may correct it.
	s.account.update(func(a *accountState) { a.challenge = challenge{} })
	return token{}, err
}

// requestOwnToken requests a token with the caller's credentials for the repository at path, which may be empty.
func (s *server) requestOwnToken(ctx context.Context, path string) (token, error) {
	if s.account.read().route == unknownRoute {
		// The connection to the registry has failed since its challenge. Find out again whether it needs TLS.
		resp, err := s.exchange(ctx, rootRequest, "")
		if err != nil {
			return token{}, err
		}
		discard(resp)
	}
	state := s.account.read()
	asked := state.challenge
	asked.scope = ""
	if path != "" {
		asked.scope = "repository:" + path + ":pull"
	}
	return s.requestToken(ctx, cmp.Or(state.route, verifiedTLS), asked, s.credentials())
}

// knownToken returns the result of authorize if that needs no request to a token service.
func (s *server) knownToken(within time.Duration, rejected token) (_ token, known bool, _ error) {
	state, repository, login := s.account.read(), s.account.repository(s.target.Path), s.credentials()
	if err := cmp.Or(state.refusal.current(), repository.refusal.current()); err != nil {
		return token{}, true, err
	}
	if state.challenge.basic && login.Password != "" {
		return token{header: basicHeader(login)}, true, nil
	}
	t := repository.token
	tooOld := within > 0 && login != Credentials{} && time.Since(t.issued) > within
	isRejected := t.header == rejected.header && t.issued.Equal(rejected.issued)
	if time.Now().Before(t.expires) && !isRejected && !tooOld {
		return t, true, nil
	}
	return token{}, !state.challenge.bearer, nil
}

// noteAccepted records that a request with a token has succeeded.
func (s *server) noteAccepted(used token) {
	if used.header == "" || used.accepted {
		return
	}
	s.account.update(func(a *accountState) { a.accepted = true })
	s.account.updateRepository(s.target.Path, func(r *repositoryState) {
		r.token.accepted = r.token.accepted || r.token.header == used.header
	})
}

// noteRefusal records that the server has refused the credentials, and returns the error in refused. If the credentials
// themselves are wrong, all of the caller's logins at this server pause for refusedFor. Otherwise, if final is set,
// only the logins for this repository pause.
func (s *server) noteRefusal(ctx context.Context, refused error, final bool) error {
	due := time.Since(s.account.read().checked) >= refusedFor
	s.account.update(func(a *accountState) { a.accepted = false })
	if due {
		s.account.update(func(a *accountState) { a.checked = time.Now() })
	}
	switch {
	case s.target.Path == "" || due && isRefusal(s.logIn(ctx)):
		s.account.update(func(a *accountState) { a.refusal = newRefusal(refused) })
	case final:
		s.account.updateRepository(s.target.Path, func(r *repositoryState) { r.refusal = newRefusal(refused) })
	default:
		return refused
	}
	return loginError{refused}
}

// logIn tries the credentials without naming a repository, as `docker login` does.
func (s *server) logIn(ctx context.Context) error {
	if s.account.read().challenge.bearer {
		_, err := s.requestOwnToken(ctx, "")
		return err
	}
	resp, err := s.exchange(ctx, rootRequest, basicHeader(s.credentials()))
	if err != nil {
		return err
	}
	if failed := s.check(resp); failed != nil {
		return failed
	}
	discard(resp)
	return nil
}

func basicHeader(login Credentials) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(login.Username+":"+login.Password))
}

// isRefusal reports whether err is a response which says that the caller has no access.
func isRefusal(err error) bool { return hasStatus(err, http.StatusUnauthorized, http.StatusForbidden) }

// hasStatus reports whether err is a response with one of the statuses.
func hasStatus(err error, statuses ...int) bool {
	failed, ok := errors.AsType[*statusError](err)
	return ok && slices.Contains(statuses, failed.status)
}
