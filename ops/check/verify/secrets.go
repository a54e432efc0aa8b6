package verify

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"ecs/proto/api"
)

// secretChecks check the operations on stored secrets.
type secretChecks struct {
	caller
	name string
}

// store stores a secret, lists it, and removes it again.
func (s *secretChecks) store(ctx context.Context) error {
	if err := s.wantIfOffered(ctx, http.StatusOK, new(api.Secret), http.MethodPut, "/v2/secrets/"+s.name, `{"value":"none"}`); err != nil {
		return err
	}
	var got api.SecretList
	_, err := s.want(ctx, http.StatusOK, &got, http.MethodGet, "/v2/secrets", "")
	if err == nil && !slices.ContainsFunc(got.Secrets, func(stored api.Secret) bool { return stored.Name == s.name }) {
		err = errors.New("the list lacks the secret that has just been stored")
	}
	_, failed := s.want(ctx, http.StatusNoContent, nil, http.MethodDelete, "/v2/secrets/"+s.name, "")
	return errors.Join(err, failed)
}

func (s *secretChecks) all(cluster *clusterChecks) []Check {
	return []Check{
		{"setSecret", "store, list and remove a secret", s.store},
		{"listSecrets", "refuse to list secrets with an unknown parameter", cluster.refuses(http.MethodGet, "/v2/secrets?unknown", "")},
		{"removeSecret", "refuse to remove a secret with an invalid name", cluster.refuses(http.MethodDelete, "/v2/secrets/no.name", "")},
	}
}
