// Package identity gives tasks OpenID Connect tokens, with which they prove to other services who owns them.
//
// The leader signs a task's tokens when it assigns an attempt, and again while the attempt runs. No token is stored on
// a control node. Neither is a private key: each key is derived from the cluster's seal key, the cluster's ID and a
// seed in the replicated state. A restored copy of a cluster has another ID, and therefore other keys.
package identity

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/proto/api"
)

// Box computes keyed hashes with the cluster's seal key. It is implemented by *seal.Box.
type Box interface {
	MAC(data []byte) []byte
}

// Issuer signs tokens and publishes the keys that verify them. Its methods may be called concurrently.
type Issuer struct {
	box      Box
	settings func() Settings
	signer   atomic.Pointer[Signer] // the last result of Signer, because deriving a key is slower than signing
}

// NewIssuer returns an Issuer that calls settings for the current values.
func NewIssuer(box Box, settings func() Settings) *Issuer {
	return &Issuer{box: box, settings: settings}
}

// URL returns the claim iss of the cluster's tokens.
func (i *Issuer) URL(sn *state.Snapshot) string {
	if issuer := i.ownSettings(sn).Issuer; issuer != "" {
		return issuer
	}
	return defaultURL(sn)
}

// ownSettings returns the settings, without those that a copy may have from the settings file of its original. A copy
// must neither pass for the original, nor print commands that change what a cloud knows about the original.
func (i *Issuer) ownSettings(sn *state.Snapshot) Settings {
	s := i.settings()
	if sn.CopyOf() != "" {
		setByAdmin := sn.Settings().Set
		s.Issuer = setByAdmin[state.IssuerSetting].Value
		s.GoogleProvider = setByAdmin[state.GoogleProviderSetting].Value
		s.AWSRolePrefix = setByAdmin[state.AWSRolePrefixSetting].Value
	}
	return s
}

// defaultURL returns an issuer that is unique, and that nobody can register, because .internal is reserved.
func defaultURL(sn *state.Snapshot) string {
	return "https://" + strings.ToLower(sn.Cluster()) + ".ecs.internal"
}

// Signer returns the signer for the current issuer and key.
func (i *Issuer) Signer(sn *state.Snapshot) (*Signer, error) {
	version := Version{issuer: i.URL(sn), cluster: sn.Cluster(), seed: sn.SigningKeys().Current}
	if last := i.signer.Load(); last != nil && last.Version == version {
		return last, nil
	}
	signer, err := newSigner(i.box, version)
	if err != nil {
		return nil, err
	}
	i.signer.Store(signer)
	return signer, nil
}

// Describe returns the issuer, the subject of an owner's tasks, and the keys that are published at a time.
func (i *Issuer) Describe(sn *state.Snapshot, owner string, now time.Time) (api.Identity, error) {
	settings := i.ownSettings(sn)
	described := api.Identity{
		Issuer:         i.URL(sn),
		Owner:          owner,
		Subject:        subject(sn.Cluster(), owner),
		GoogleProvider: settings.GoogleProvider,
		AWSRole:        settings.AWSRole(owner),
	}
	described.DefaultIssuer = described.Issuer == defaultURL(sn)

	keys := sn.SigningKeys()
	seeds := []string{keys.Current}
	described.Keys = []api.SigningKey{{State: api.KeySigning}}
	if keys.Next != "" {
		seeds = append(seeds, keys.Next)
		described.Keys = append(described.Keys, api.SigningKey{State: api.KeyNext})
	}
	for _, retired := range keys.RetiredAt(now) {
		seeds = append(seeds, retired.Seed)
		described.Keys = append(described.Keys, api.SigningKey{State: api.KeyRetired, Until: retired.Until.UTC()})
	}
	for n, seed := range seeds {
		_, public, err := deriveKey(i.box, sn.Cluster(), seed)
		if err != nil {
			return api.Identity{}, err
		}
		described.Keys[n].JWK = public
	}
	return described, nil
}

// Discovery returns the document that tells verifiers where the keys are.
func (i *Issuer) Discovery(sn *state.Snapshot) api.Discovery {
	issuer := i.URL(sn)
	return api.Discovery{
		Issuer:        issuer,
		JWKSURI:       issuer + api.JWKSPath,
		ResponseTypes: []string{"id_token"},
		SubjectTypes:  []string{"public"},
		Algorithms:    []string{string(algorithm)},
		Claims:        []string{"iss", "sub", "aud", "iat", "nbf", "exp", "jti", "task_id", "attempt", "batch_id"},
	}
}

// subject returns the SPIFFE ID of an owner. It has at most 127 bytes, which is Google's limit.
func subject(cluster, owner string) string {
	kind, name := ownerName(owner)
	return "spiffe://" + strings.ToLower(cluster) + "/" + kind + "/" + name
}

var plainKey = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

// ownerName returns a name for an owner that needs no escaping. A key of an htpasswd file may have any characters.
func ownerName(owner string) (kind, name string) {
	if team, ok := access.TeamOf(owner); ok {
		return "team", team
	}
	if plainKey.MatchString(owner) {
		return "key", owner
	}
	return "key-sha256", fmt.Sprintf("%x", sha256.Sum256([]byte(owner)))
}
