package registry

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// RequireTokens makes the registry require a bearer token for everything, like Docker
// Hub. Anonymous callers get one too, but it is valid only for public repositories.
// hideAs is the status for a repository that does not exist or that the caller may not
// pull: 401 (UNAUTHORIZED, as Docker Hub does), 403 (DENIED), or 0 for the accurate one
// (404 or 403).
func (r *Registry) RequireTokens(hideAs int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.tokens, r.mu.hideAs = true, hideAs
}

// AddUser adds a user. For a wrong password the token endpoint returns 401.
func (r *Registry) AddUser(name, password string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.users[name] = password
}

const identityPrefix = "identity-of-"

// IdentityToken returns a refresh token of OAuth 2 for a user, which some registries give to
// docker login in exchange for the password.
func IdentityToken(name, password string) string { return identityPrefix + name + ":" + password }

// Private restricts a repository to the given users. It has an effect only with
// RequireTokens.
func (r *Registry) Private(repo string, users ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.private[repo] = users
}

// token is the token endpoint. With GET the credentials are in the Authorization header,
// with POST in a form, as in OAuth 2. containerd uses POST, Engine 20.10 GET. See
// https://distribution.github.io/distribution/spec/auth/token/ and .../auth/oauth/.
func (r *Registry) token(w http.ResponseWriter, req *http.Request) {
	user, password, named := req.BasicAuth()
	if req.Method == http.MethodPost {
		named = true
		switch req.PostFormValue("grant_type") {
		case "password":
			user, password = req.PostFormValue("username"), req.PostFormValue("password")
		case "refresh_token":
			user, password, _ = strings.Cut(strings.TrimPrefix(req.PostFormValue("refresh_token"), identityPrefix), ":")
		default:
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusBadRequest)
			_ = json.NewEncoder(w).Encode(map[string]string{"error": "unsupported_grant_type"})
			return
		}
	}
	r.mu.Lock()
	want, known := r.mu.users[user]
	refused := named && (!known || want != password)
	token := ""
	if !refused {
		r.serial++
		token = fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%s %d", user, r.serial)))
		r.mu.granted[token] = user
	}
	r.mu.Unlock()

	if refused {
		refuse(w, http.StatusUnauthorized, "UNAUTHORIZED", "incorrect username or password")
		return
	}
	answer := map[string]any{"access_token": token, "expires_in": 300}
	if req.Method == http.MethodPost {
		answer["scope"] = req.PostFormValue("scope")
	} else {
		answer["token"] = token
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(answer)
}

// admit reports whether the request is allowed. If not, it answers the request.
func (r *Registry) admit(w http.ResponseWriter, req *http.Request, repo string) bool {
	r.mu.Lock()
	tokens, hideAs := r.mu.tokens, r.mu.hideAs
	token, _ := strings.CutPrefix(req.Header.Get("Authorization"), "Bearer ")
	user, granted := r.mu.granted[token]
	missing := repo != "" && !r.mu.repos[repo]
	readers, private := r.mu.private[repo]
	r.mu.Unlock()

	if !tokens {
		return true
	}
	challenge := fmt.Sprintf(`Bearer realm="http://%s/token",service="registry.test"`, req.Host)
	if repo != "" {
		challenge += fmt.Sprintf(`,scope="repository:%s:pull"`, repo)
	}
	if !granted {
		w.Header().Set("WWW-Authenticate", challenge)
		refuse(w, http.StatusUnauthorized, "UNAUTHORIZED", "authentication required")
		return false
	}
	closed := private && !slices.Contains(readers, user)
	switch {
	case !missing && !closed:
		return true
	case hideAs == http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", challenge+`,error="insufficient_scope"`)
		refuse(w, http.StatusUnauthorized, "UNAUTHORIZED", "authentication required")
	case hideAs == http.StatusForbidden, closed:
		refuse(w, http.StatusForbidden, "DENIED", "requested access to the resource is denied")
	default:
		return true // the store reports that it is missing
	}
	return false
}
