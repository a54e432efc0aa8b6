package idtoken

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
)

const (
	// FetchPause is the least time between two requests of one node for an issuer's keys.
	FetchPause = 5 * time.Second

	fetchTimeout = 5 * time.Second
	maxDocument  = 256 << 10 // bytes in a response of an issuer
	// Keys are fetched again after keysFresh, so that a key that its issuer has withdrawn stops working. While the issuer
	// is down, they are used until keysUsable has passed.
	keysFresh  = 10 * time.Minute
	keysUsable = time.Hour
	// maxWaiting limits the logins that wait for one issuer. Those for an issuer that hangs would otherwise use up the
	// concurrent requests of their address, which logins with other issuers need.
	maxWaiting = 8
)

var errSignature = errors.New("the token's signature was not made with a key of its issuer")

// issuerKeys caches the public keys of one issuer. It replaces oidc.RemoteKeySet, which asks the issuer after every
// wrong signature, and trusts a withdrawn key for as long as nobody sends one.
type issuerKeys struct {
	verifier *Verifier
	issuer   string
	last     atomic.Pointer[keySet]
	waiting  atomic.Int32
	fetching chan struct{} // holds one element during a fetch
}

// keySet is what is known after an attempt to fetch the keys. It is not changed.
type keySet struct {
	keys      []jose.JSONWebKey
	fetchedAt time.Time
	triedAt   time.Time // later than fetchedAt if the attempt has failed
}

func newIssuerKeys(v *Verifier, issuer string) *issuerKeys {
	k := &issuerKeys{verifier: v, issuer: issuer, fetching: make(chan struct{}, 1)}
	k.last.Store(new(keySet))
	return k
}

// verify checks a signature, and returns the payload.
func (k *issuerKeys) verify(ctx context.Context, signed *jose.JSONWebSignature) ([]byte, error) {
	began := k.verifier.now()
	if payload, ok := k.last.Load().verify(signed, began.Add(-keysFresh)); ok {
		return payload, nil
	}
	k.refresh(ctx)
	set := k.last.Load()
	if payload, ok := set.verify(signed, began.Add(-keysUsable)); ok {
		return payload, nil
	}
	id := signed.Signatures[0].Header.KeyID
	isKnown := slices.ContainsFunc(set.keys, func(key jose.JSONWebKey) bool { return key.KeyID == id })
	if !set.fetchedAt.Before(began) || isKnown && began.Sub(set.fetchedAt) < keysFresh {
		return nil, errSignature
	}
	// The issuer may have a new key that this node could not fetch yet.
	return nil, ErrUnavailable
}

// verify checks a signature if the keys were fetched after a time.
func (s *keySet) verify(signed *jose.JSONWebSignature, after time.Time) (payload []byte, ok bool) {
	if !s.fetchedAt.After(after) {
		return nil, false
	}
	id := signed.Signatures[0].Header.KeyID
	for _, key := range s.keys {
		if id != "" && id != key.KeyID {
			continue
		}
		if payload, err := signed.Verify(key); err == nil {
			return payload, true
		}
	}
	return nil, false
}

// refresh fetches the keys, unless that was tried a moment ago or too many logins wait for it.
func (k *issuerKeys) refresh(ctx context.Context) {
	defer k.waiting.Add(-1)
	if k.waiting.Add(1) > maxWaiting {
		return
	}
	k.fetching <- struct{}{}
	defer func() { <-k.fetching }()
	next := *k.last.Load()
	if k.verifier.now().Sub(next.triedAt) < FetchPause {
		return
	}
	// Other logins wait for the result, so the fetch goes on if this caller disconnects.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), fetchTimeout)
	defer cancel()
	keys, err := fetchKeys(ctx, k.verifier.client, k.issuer)
	next.triedAt = k.verifier.now()
	if err == nil {
		next.keys, next.fetchedAt = keys, next.triedAt
	} else {
		k.verifier.log.WarnContext(ctx, "can't fetch the keys of an issuer", "issuer", k.issuer,
			"err", fmt.Sprintf("%.300s", err))
	}
	k.last.Store(&next)
}

func fetchKeys(ctx context.Context, client *http.Client, issuer string) ([]jose.JSONWebKey, error) {
	provider, err := oidc.NewProvider(oidc.ClientContext(ctx, client), issuer)
	if err != nil {
		return nil, fmt.Errorf("read its OpenID configuration: %w", err)
	}
	var config struct {
		KeysURL string `json:"jwks_uri"`
	}
	if err := provider.Claims(&config); err != nil {
		return nil, fmt.Errorf("read its OpenID configuration: %w", err)
	}
	if err := checkKeysURL(issuer, config.KeysURL); err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, config.KeysURL, nil)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s responds with the status %d", config.KeysURL, response.StatusCode)
	}
	var document struct{ Keys []json.RawMessage }
	if err := json.NewDecoder(response.Body).Decode(&document); err != nil {
		return nil, fmt.Errorf("read %s: %w", config.KeysURL, err)
	}
	keys := signingKeys(document.Keys)
	if len(keys) == 0 { // The keys of the last fetch then stay in use, as in any other outage.
		return nil, fmt.Errorf("%s has no usable key", config.KeysURL)
	}
	return keys, nil
}

// signingKeys returns the public keys for signatures. It skips keys of unknown kinds, so that the others keep working.
func signingKeys(all []json.RawMessage) (keys []jose.JSONWebKey) {
	for _, text := range all {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(text) == nil && key.IsPublic() && key.Use != "enc" {
			keys = append(keys, key)
		}
	}
	return keys
}

// newClient returns a client that follows no redirect, and reads at most maxDocument bytes of a response.
func newClient(transport http.RoundTripper) *http.Client {
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &http.Client{Transport: boundedTransport{transport}, CheckRedirect: stay}
}

type boundedTransport struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t boundedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.next.RoundTrip(r)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, maxDocument)
	}
	return response, err
}
