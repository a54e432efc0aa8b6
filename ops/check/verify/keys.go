package verify

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"ecs/proto/api"
)

var errNoKey = fmt.Errorf("%w: no key was created", ErrSkipped)

// keyChecks create an API key, use it, change it and revoke it.
type keyChecks struct {
	caller
	mark        string // the name of the key
	key, secret string
}

func (s *keyChecks) keys(ctx context.Context) error {
	var got api.KeyList
	if _, err := s.want(ctx, http.StatusOK, &got, http.MethodGet, "/v2/keys", ""); err != nil {
		return err
	}
	if got.Keys == nil {
		return errors.New("got no list of keys")
	}
	for _, k := range got.Keys {
		if k.Secret != "" {
			return fmt.Errorf("the secret of key %s is in the list", k.ID)
		}
	}
	return nil
}

// makeKey creates a key with the role run and uses it.
func (s *keyChecks) makeKey(ctx context.Context) error {
	var got api.Key
	if _, err := s.want(ctx, http.StatusCreated, &got, http.MethodPost, "/v2/keys", `{"name":"`+s.mark+`","role":"run","rate":100}`); err != nil {
		return err
	}
	if got.ID == "" || got.Secret == "" || got.Role != api.RoleRun {
		return fmt.Errorf("got key %q of role %q, want one of role run with its secret", got.ID, got.Role)
	}
	s.key, s.secret = got.ID, got.Secret
	theirs := s.asCreated()
	_, err := theirs.want(ctx, http.StatusOK, nil, http.MethodGet, "/v2/tasks", "")
	_, refused := theirs.want(ctx, http.StatusForbidden, nil, http.MethodGet, "/v2/keys", "")
	return errors.Join(err, refused)
}

// updateKey changes a limit of the key that makeKey has created.
func (s *keyChecks) updateKey(ctx context.Context) error {
	if s.key == "" {
		return errNoKey
	}
	var got api.Key
	a, err := s.want(ctx, http.StatusOK, &got, http.MethodPatch, "/v2/keys/"+s.key, `{"rate":50}`)
	if strings.Contains(string(a.body), string(api.CodeUpgrade)) {
		return fmt.Errorf("%w: the upgrade of the cluster is not finished", ErrSkipped)
	}
	if err == nil && (got.Rate == nil || *got.Rate != 50) {
		return fmt.Errorf("got key %s, want it with a rate of 50", got.ID)
	}
	return err
}

// rotateKey gives the created key a new secret, and checks that the old one has ended.
func (s *keyChecks) rotateKey(ctx context.Context) error {
	if s.key == "" {
		return errNoKey
	}
	var got api.Key
	err := s.wantIfOffered(ctx, http.StatusOK, &got, http.MethodPost, "/v2/keys/"+s.key+"/rotate", "")
	if err != nil {
		return err
	}
	_, err = s.asCreated().want(ctx, http.StatusUnauthorized, nil, http.MethodGet, "/v2/tasks", "")
	s.secret = got.Secret
	return err
}

// getKey has the created key ask for itself.
func (s *keyChecks) getKey(ctx context.Context) error {
	if s.key == "" {
		return errNoKey
	}
	var got api.Key
	err := s.asCreated().wantIfOffered(ctx, http.StatusOK, &got, http.MethodGet, "/v2/keys/"+s.key, "")
	if err == nil && (got.ID != s.key || got.Secret != "") {
		return fmt.Errorf("got key %s, want %s without its secret", got.ID, s.key)
	}
	return err
}

// dependents checks that the created key, which has submitted nothing, has no work.
func (s *keyChecks) dependents(ctx context.Context) error {
	if s.key == "" {
		return errNoKey
	}
	var got api.KeyDependents
	err := s.wantIfOffered(ctx, http.StatusOK, &got, http.MethodGet, "/v2/keys/"+s.key+"/dependents", "")
	if err == nil && got.Work != (api.StoppedWork{}) {
		return fmt.Errorf("got the work %+v, want none", got.Work)
	}
	return err
}

// asCreated returns a caller with the created key.
func (s *keyChecks) asCreated() *caller {
	theirs := s.caller
	theirs.Key, theirs.Secret = s.key, s.secret
	return &theirs
}

// revokeKey revokes the created key and checks that it is refused from then on.
func (s *keyChecks) revokeKey(ctx context.Context) error {
	if s.key == "" {
		return errNoKey
	}
	var got api.Key
	if _, err := s.want(ctx, http.StatusOK, &got, http.MethodDelete, "/v2/keys/"+s.key, ""); err != nil {
		return err
	}
	if got.ID != s.key || got.RevokedAt.IsZero() || got.Secret != "" {
		return fmt.Errorf("got key %s revoked at %v, want %s revoked now", got.ID, got.RevokedAt, s.key)
	}
	_, err := s.asCreated().want(ctx, http.StatusUnauthorized, nil, http.MethodGet, "/v2/tasks", "")
	return err
}
