package registry

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// A token is assumed to be valid for at least shortestToken, as the specification demands, and at most longestToken.
const shortestToken, longestToken = time.Minute, time.Hour

var (
	errPrivateRealm = errors.New("its token service has a private address")
	errNoToken      = errors.New("its token service has sent no token")
	// errHiddenRealm hides how a token service has failed, because a task's own registry can name any server as one.
	errHiddenRealm = errors.New("its token service does not work")
)

// requestToken asks the token service of a challenge for a token with the challenge's scope. Without a scope, the token
// only proves the login. via is how the registry was reached, which decides whether the token service needs TLS.
// See https://distribution.github.io/distribution/spec/auth/token/.
func (s *server) requestToken(ctx context.Context, via route, asked challenge, login Credentials) (token, error) {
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
	t, err := s.requestTokenAt(ctx, via, realm, asked, login)
	hidden := realm.Host != s.Host && s.client.private.Contains(realm.Host) && !s.mayUsePrivateRealm(realm)
	if err != nil && hidden && !isRefusal(err) {
		s.client.cfg.Log.Info("a token service has failed", "registry", s.Host, "err", Clean(err.Error()))
		return token{}, errHiddenRealm
	}
	return t, err
}

func (s *server) requestTokenAt(ctx context.Context, via route, realm *url.URL, asked challenge, login Credentials) (
	token, error) {
	form := url.Values{}
	if asked.service != "" {
		form.Set("service", asked.service)
	}
	if asked.scope != "" {
		form.Set("scope", asked.scope)
	}
	if login.IdentityToken != "" {
		form.Set("grant_type", "refresh_token")
		form.Set("refresh_token", login.IdentityToken)
		return s.postForToken(ctx, via, realm, form)
	}
	t, err := s.getToken(ctx, via, *realm, form, login)
	if login.Password != "" && hasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed) {
		form.Set("grant_type", "password")
		form.Set("username", login.Username)
		form.Set("password", login.Password)
		return s.postForToken(ctx, via, realm, form)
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

func (s *server) getToken(ctx context.Context, via route, realm url.URL, form url.Values, login Credentials) (
	token, error) {
	query := realm.Query()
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
	return s.receiveToken(req, via)
}

// postForToken requests a token by OAuth 2. See https://distribution.github.io/distribution/spec/auth/oauth/.
func (s *server) postForToken(ctx context.Context, via route, realm *url.URL, form url.Values) (token, error) {
	form.Set("client_id", "ecs")
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, realm.String(), strings.NewReader(form.Encode()))
	if err != nil {
		return token{}, errNoToken
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	t, err := s.receiveToken(req, via)
	if failed, ok := errors.AsType[*statusError](err); ok && failed.status == http.StatusBadRequest {
		failed.status = http.StatusUnauthorized // OAuth 2 reports wrong credentials with status 400.
	}
	return t, err
}

func (s *server) receiveToken(req *http.Request, via route) (token, error) {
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
	err := json.NewDecoder(bytes.NewReader(body)).Decode(&response) // Like Docker Engine, it ignores what follows.
	value := cmp.Or(response.AccessToken, response.Token)
	if err != nil || value == "" {
		return token{}, errNoToken
	}
	seconds, _ := response.ExpiresIn.(float64)
	valid := time.Duration(min(max(seconds, shortestToken.Seconds()), longestToken.Seconds())) * time.Second
	now := time.Now()
	return token{header: "Bearer " + value, issued: now, expires: now.Add(valid)}, nil
}
