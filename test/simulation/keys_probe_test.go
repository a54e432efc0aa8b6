package simulation_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"ecs/control/state"
	"ecs/proto/api"
	"ecs/test/simulation"
)

// credential is a secret that was issued once, or a session of the dashboard that was begun with it.
type credential struct {
	key, secret string
	hash        string       // as it was stored
	rotatedAt   time.Time    // zero for a key's first secret
	session     *http.Cookie // nil: the secret itself is sent
	// from sends the requests from an address of its own. An address that sends many wrong secrets gets 429 instead
	// of 401, which would hide refusals.
	from http.RoundTripper

	refused   map[string]refusal // by the name of the node
	inherited refusal            // from the nodes before the last restore
}

// standing is what a state says about a credential.
type standing string

const (
	isUnknown    standing = "is unknown"
	isPresent    standing = "is the present one"
	isInOverlap  standing = "is in an overlap"
	isRevoked    standing = "is revoked"
	isReplaced   standing = "is replaced"
	isPastExpiry standing = "has expired"
)

func (s standing) isValid() bool { return s == isPresent || s == isInOverlap }

// refusal is why a node has refused a credential. The zero value stands for none.
type refusal struct {
	why         standing
	expirySetAt time.Time
}

func (c *credential) kind() string {
	if c.session != nil {
		return "session"
	}
	return "secret"
}

// in returns the credential's standing in a state, and the refusal that follows from it, if any.
func (c *credential) in(sn *state.Snapshot) (standing, refusal) {
	k := sn.Key(c.key)
	var why standing
	switch {
	case k == nil || k.Counts() && k.RotatedAt.Before(c.rotatedAt):
		return isUnknown, refusal{}
	case !k.Counts():
		why = isRevoked
	case c.hash != k.Hash && (c.hash != k.FormerHash || !time.Now().Before(k.FormerUntil)):
		why = isReplaced
	case k.ExpiredAt(time.Now()):
		why = isPastExpiry
	case c.hash == k.Hash:
		return isPresent, refusal{}
	default:
		return isInOverlap, refusal{}
	}
	return why, refusal{why, k.ExpirySetAt}
}

// send returns the response of a node, or nil if it gives none within a second.
func (c *credential) send(ctx context.Context, req *http.Request) *http.Response {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	resp, err := c.from.RoundTrip(req.WithContext(ctx))
	if err != nil {
		return nil
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body) // only the header matters
	return resp
}

// try reports whether a node accepts or refuses the credential. A node that cannot decide does neither.
func (r *keyRun) try(c *credential, n *simulation.Control) (accepts, refuses bool) {
	req := r.request(http.MethodGet, n.URL()+"/v2/secrets", "")
	req.SetBasicAuth(c.key, c.secret)
	if c.session != nil {
		req = r.request(http.MethodGet, n.URL()+"/ui/schedules", "")
		req.AddCookie(c.session)
	}
	resp := c.send(r.T.Context(), req)
	if resp == nil {
		return false, false
	}
	toSignIn := strings.Contains(resp.Header.Get("Location"), "sign-in")
	return resp.StatusCode == http.StatusOK, resp.StatusCode == http.StatusUnauthorized || toSignIn
}

func (r *keyRun) request(method, target, body string) *http.Request {
	req, err := http.NewRequest(method, target, strings.NewReader(body))
	if err != nil {
		r.T.Error(err)
	}
	return req
}

// issued adds a secret that a node has just issued to the credentials, and a session that is begun with it.
func (r *keyRun) issued(n *simulation.Control, k *api.Key) {
	stored := n.Snapshot().Key(k.ID)
	add := func(session *http.Cookie) *credential {
		host := r.Net.Host(fmt.Sprint("holder", len(r.credentials)))
		c := &credential{key: k.ID, secret: k.Secret, hash: stored.Hash, rotatedAt: stored.RotatedAt, session: session,
			from: &http.Transport{DialContext: host.Dial, DisableKeepAlives: true}, refused: map[string]refusal{}}
		r.credentials = append(r.credentials, c)
		return c
	}
	secret := add(nil)
	form := url.Values{"key": {k.ID}, "secret": {k.Secret}}
	req := r.request(http.MethodPost, n.URL()+"/ui/sign-in", form.Encode())
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("Sec-Fetch-Site", "same-origin")
	if resp := secret.send(r.T.Context(), req); resp != nil && len(resp.Cookies()) > 0 {
		add(resp.Cookies()[0])
	}
}

// probe sends every credential to every running node.
func (r *keyRun) probe() {
	var probes sync.WaitGroup
	for _, n := range r.Controls {
		if !n.Up() {
			continue
		}
		for _, c := range r.credentials {
			probes.Go(func() {
				accepts, refuses := r.try(c, n)
				r.judge(c, n, accepts, refuses)
			})
		}
	}
	probes.Wait()
	if r.T.Failed() {
		r.T.FailNow()
	}
}

// probeFor probes at once, and then every two seconds for some time.
func (r *keyRun) probeFor(d time.Duration) {
	end := time.Now().Add(d)
	for r.probe(); time.Now().Before(end); r.probe() {
		time.Sleep(2 * time.Second)
	}
}

// judge checks one response against the node's earlier ones. It reads the node's state only to learn the reason of a
// refusal, because a node also refuses a credential that it does not know yet.
func (r *keyRun) judge(c *credential, n *simulation.Control, accepts, refuses bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, reason := c.in(n.Snapshot())
	earlier := c.refused[n.Name()]
	if refuses && reason.why != "" {
		r.seen[fmt.Sprintf("a %s that %s is refused", c.kind(), now)]++
		if earlier.why == "" || earlier.why == isPastExpiry { // the other reasons are for good
			c.refused[n.Name()] = reason
		}
	}
	if !accepts {
		return
	}
	r.seen[fmt.Sprintf("a %s that %s is accepted", c.kind(), now)]++
	for _, was := range []refusal{earlier, c.inherited} {
		switch {
		case was.why == "":
		case was.why == isPastExpiry && r.extendedAt[c.key].After(was.expirySetAt):
			r.seen["an extended key is accepted again"]++
		default:
			r.T.Errorf("%s accepts a refused credential again: a %s of the key %s that %s", n.Name(), c.kind(), c.key, was.why)
		}
	}
}

// inherit passes the refusals of lost nodes on to the nodes that replace them, as far as the newest backup has
// their reasons.
func (r *keyRun) inherit(newest *state.Snapshot) {
	for _, c := range r.credentials {
		if now, reason := c.in(newest); now != isUnknown && len(c.refused) > 0 {
			if now.isValid() {
				r.seen["a change has not reached the store"]++
			}
			if c.inherited.why == "" || c.inherited.why == isPastExpiry {
				c.inherited = reason
			}
		}
		clear(c.refused)
	}
}
