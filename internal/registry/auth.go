package registry

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"ecs/internal/wait"
)

// A token is assumed to be valid for at least shortestToken, as the specification demands, and at most longestToken.
const shortestToken, longestToken = time.Minute, time.Hour

// pingEvery limits how often the root of a server's API is requested to look for a challenge.
const pingEvery = time.Minute

var (
	errPrivateRealm = errors.New("its token service has a private address")
	errNoToken      = errors.New("its token service has sent no token")
)

// loginError is a failure of the login, as opposed to one of the request for which the login was needed.
type loginError struct{ error }

func (e loginError) Unwrap() error { return e.error }

// send sends a request, and logs in if the server demands that. It returns a response only if the status is 200 or
// 206. For another status, the error is a *statusError.
func (s *server) send(ctx context.Context, q request) (*http.Response, error) {
	began := time.Now()
	var rejected token
	for try := 0; ; try++ {
		used, err := s.authorize(ctx, q.tokenWithin, rejected)
		if err != nil {
			return nil, loginError{err}
		}
		resp, err := s.exchange(ctx, q, used.header)
		if err != nil {
			return nil, err
		}
		failed := s.check(resp)
		if failed == nil {
			return resp, nil
		}
		failed.redirected = resp.Request.URL.Host != s.Host
		refused := failed.refused() || failed.status == http.StatusNotFound
		if !refused || failed.redirected {
			return nil, failed
		}
		known := s.account.read().challenge
		asked := s.challengeOf(ctx, resp.Header)
		// An older token may have expired, or may be from before the caller was given access.
		outdated := asked.bearer && failed.refused() && used.issued.Before(began)
		if try < 2 && (asked != known && used.header == "" || outdated) {
			rejected = used
			continue
		}
		if asked.basic && used.header != "" && failed.status == http.StatusUnauthorized {
			return nil, s.checkPassword(ctx, failed)
		}
		return nil, failed
	}
}

// check returns nil if a response has the status 200 or 206. Otherwise it closes the response, and obeys its header
// Retry-After.
func (s *server) check(resp *http.Response) *statusError {
	if resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusPartialContent {
		return nil
	}
	failed := readStatusError(resp)
	if failed.temporary() {
		s.account.obey(resp.Header, failed)
	}
	return failed
}

// challengeOf returns how the server wants callers to log in, after it has refused a request with these headers. Some
// registries send their challenge only for the root of the API, which is where Docker Engine looks for it.
func (s *server) challengeOf(ctx context.Context, header http.Header) challenge {
	none := challenge{}
	state := s.account.read()
	asked := cmp.Or(parseChallenge(header), state.challenge)
	if asked == none && time.Since(state.pinged) >= pingEvery {
		resp, err := s.exchange(ctx, request{method: http.MethodGet, path: "/"}, "")
		if err != nil {
			return none
		}
		asked = parseChallenge(resp.Header)
		discard(resp)
		s.account.update(func(a *accountState) { a.pinged = time.Now() })
	}
	// The scope of a challenge concerns one repository, but an account serves all of them.
	asked.scope = ""
	s.account.update(func(a *accountState) { a.challenge = asked })
	return asked
}

func (s *server) credentials() Credentials {
	if s.Anonymous {
		return Credentials{}
	}
	return s.target.Credentials
}

// authorize returns the token for the next request, and logs in if necessary. The token is zero if the server has not
// asked for one. It is not the token rejected, and if within is not 0, it is at most that old.
func (s *server) authorize(ctx context.Context, within time.Duration, rejected token) (token, error) {
	if err := wait.Send(ctx, s.account.loggingIn, struct{}{}); err != nil {
		return token{}, err
	}
	defer func() { <-s.account.loggingIn }()

	state, login := s.account.read(), s.credentials()
	switch {
	case time.Now().Before(state.refusedUntil):
		return token{}, state.refusal
	case state.challenge.basic && login.Password != "":
		return token{header: basicHeader(login)}, nil
	case !state.challenge.bearer:
		return token{}, nil
	}
	t := s.account.token(s.target.Path)
	tooOld := within > 0 && login != Credentials{} && time.Since(t.issued) > within
	if t.header != "" && t != rejected && !tooOld {
		return t, nil
	}
	t, err := s.requestToken(ctx, state.challenge, s.target.Path)
	if hasStatus(err, http.StatusUnauthorized) && login != (Credentials{}) {
		return token{}, s.checkPassword(ctx, err)
	}
	if err == nil {
		s.account.keepToken(s.target.Path, t)
	}
	return t, err
}

// checkPassword finds out why a server has refused the credentials with the error refusal. Either they are wrong, or
// they give no access to this repository. In the first case, checkPassword stops the caller's logins at this server
// for a while. It returns refusal.
func (s *server) checkPassword(ctx context.Context, refusal error) error {
	if s.target.Path != "" && !hasStatus(s.logIn(ctx), http.StatusUnauthorized) {
		return refusal
	}
	s.account.update(func(a *accountState) {
		a.refusal = refusal
		a.refusedUntil = time.Now().Add(refusedFor)
	})
	return loginError{refusal}
}

// logIn tries the credentials without naming a repository, as `docker login` does.
func (s *server) logIn(ctx context.Context) error {
	if asked := s.account.read().challenge; asked.bearer {
		_, err := s.requestToken(ctx, asked, "")
		return err
	}
	resp, err := s.exchange(ctx, request{method: http.MethodGet, path: "/"}, basicHeader(s.credentials()))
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

// requestToken asks the token service for a token that allows pulls from the repository at path. If path is empty, the
// token only proves the login. See https://distribution.github.io/distribution/spec/auth/token/.
func (s *server) requestToken(ctx context.Context, asked challenge, path string) (token, error) {
	state := s.account.read()
	if time.Now().Before(state.notBefore) {
		return token{}, state.throttled
	}
	realm, err := url.Parse(asked.realm)
	if err != nil || realm.Host == "" {
		return token{}, errNoToken
	}
	if isPrivate(realm.Hostname()) && !s.mayUsePrivateRealm(realm) {
		return token{}, errPrivateRealm
	}
	form := url.Values{}
	if asked.service != "" {
		form.Set("service", asked.service)
	}
	if path != "" {
		form.Set("scope", "repository:"+path+":pull")
	}
	login := s.credentials()
	if login.IdentityToken != "" {
		form.Set("grant_type", "refresh_token")
		form.Set("refresh_token", login.IdentityToken)
		return s.postForToken(ctx, realm, form)
	}
	t, err := s.getToken(ctx, *realm, form)
	if login.Password != "" && hasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed) {
		form.Set("grant_type", "password")
		form.Set("username", login.Username)
		form.Set("password", login.Password)
		return s.postForToken(ctx, realm, form)
	}
	return t, err
}

// mayUsePrivateRealm reports whether the server may send its callers to a token service with a private address. An
// unknown server on the internet may not, because it would receive whatever token an internal service returns.
func (s *server) mayUsePrivateRealm(realm *url.URL) bool {
	own := url.URL{Scheme: realm.Scheme, Host: s.Host}
	if s.Configured || s.Insecure || isPrivate(own.Hostname()) {
		return true
	}
	if s.Proxy != nil {
		// Behind a proxy, the address of a connection says nothing about the server.
		if proxy, err := s.Proxy(&own); proxy != nil || err != nil {
			return false
		}
	}
	return s.client.private.Contains(s.Host)
}

func (s *server) getToken(ctx context.Context, realm url.URL, form url.Values) (token, error) {
	query, login := realm.Query(), s.credentials()
	for name, values := range form {
		query[name] = values
	}
	if login.Password != "" {
		query.Set("account", login.Username)
	}
	realm.RawQuery = query.Encode()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, realm.String(), nil)
	if err != nil {
		return token{}, errNoToken
	}
	if login.Password != "" {
		req.Header.Set("Authorization", basicHeader(login))
	}
	return s.receiveToken(req)
}

// postForToken requests a token by OAuth 2. See https://distribution.github.io/distribution/spec/auth/oauth/.
func (s *server) postForToken(ctx context.Context, realm *url.URL, form url.Values) (token, error) {
	form.Set("client_id", "ecs")
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, realm.String(), strings.NewReader(form.Encode()))
	if err != nil {
		return token{}, errNoToken
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	t, err := s.receiveToken(req)
	if failed, ok := errors.AsType[*statusError](err); ok && failed.status == http.StatusBadRequest {
		failed.status = http.StatusUnauthorized // OAuth 2 reports wrong credentials with status 400.
	}
	return t, err
}

func (s *server) receiveToken(req *http.Request) (token, error) {
	via := s.account.read().route
	if via == unknownRoute {
		// The connection to the registry has failed since its challenge. Find out again whether it needs TLS.
		resp, err := s.exchange(req.Context(), request{method: http.MethodGet, path: "/"}, "")
		if err != nil {
			return token{}, err
		}
		discard(resp)
		via = cmp.Or(s.account.read().route, verifiedTLS)
	}
	resp, err := s.follow(req, via, false)
	if err != nil {
		return token{}, err
	}
	if failed := s.check(resp); failed != nil {
		return token{}, failed
	}
	body, err := readDocument(resp)
	if err != nil {
		return token{}, err
	}
	return parseToken(body)
}

// parseToken reads the response of a token service.
func parseToken(body []byte) (token, error) {
	var response struct {
		Token       string `json:"token"`
		AccessToken string `json:"access_token"`
		// ExpiresIn should be a number of seconds. Any other value is ignored.
		ExpiresIn any `json:"expires_in"`
	}
	err := json.Unmarshal(body, &response)
	value := cmp.Or(response.AccessToken, response.Token)
	if err != nil || value == "" {
		return token{}, errNoToken
	}
	seconds, _ := response.ExpiresIn.(float64)
	valid := time.Duration(min(max(seconds, shortestToken.Seconds()), longestToken.Seconds())) * time.Second
	now := time.Now()
	return token{header: "Bearer " + value, issued: now, expires: now.Add(valid)}, nil
}

// hasStatus reports whether err is a response with one of the statuses.
func hasStatus(err error, statuses ...int) bool {
	failed, ok := errors.AsType[*statusError](err)
	return ok && slices.Contains(statuses, failed.status)
}
