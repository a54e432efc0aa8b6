package route

import (
	"cmp"
	"context"
	"log/slog"

	"ecs/control/state"
	"ecs/control/store/secrets"
	"ecs/proto/api"
)

// MaxSecretBody is the size of a request that stores a secret. JSON can need six bytes for each byte of the value.
const MaxSecretBody = 6*api.MaxSecretBytes + 64<<10

// Secrets changes stored secrets for the callers of all protocols, and describes each change in the request's audit record.
type Secrets struct {
	State  *View
	Change func(ctx context.Context, c state.Command, what string) error
	Box    secrets.Box
}

// Set stores a value for the caller's owner, and returns the secret. The name and the value must be valid; see package secretform.
func (s *Secrets) Set(r *Request, set state.SetSecret, value string) (*state.Secret, error) {
	set.Owner, set.UpdatedBy = r.Caller.Owner, r.Caller.Key
	r.Details = secretDetails(set.Owner, set.Name)
	if err := s.State.Sync(r.Context()); err != nil {
		return nil, err
	}
	sn := s.State.Snapshot()
	if sn.LogVersion() < state.LogVersionSecrets {
		return nil, state.ErrLogVersionPending("storing a secret")
	}
	if err := secrets.Seal(s.Box, sn.Secrets(), &set.Secret, value); err != nil {
		return nil, err
	}
	if err := s.Change(r.Context(), set, "store the secret "+set.Name); err != nil {
		return nil, err
	}
	stored := cmp.Or(s.State.Snapshot().Secrets().Find(set.Owner, set.Name), &set.Secret) // it may have been removed at once
	r.Details = append(r.Details, slog.Uint64("secret_version", stored.Version), slog.Any("secret_hosts", append([]string{}, stored.Hosts...)))
	return stored, nil
}

// Remove removes a secret of an owner, and reports whether it existed.
func (s *Secrets) Remove(r *Request, owner, name string) (found bool, _ error) {
	r.Details = secretDetails(owner, name)
	if err := s.State.Sync(r.Context()); err != nil || s.State.Snapshot().Secrets().Find(owner, name) == nil {
		return false, err
	}
	return true, s.Change(r.Context(), state.SetSecret{Secret: state.Secret{Owner: owner, Name: name}}, "remove the secret "+name)
}

// secretDetails avoids the attribute "secret", whose value no log shows.
func secretDetails(owner, name string) []slog.Attr {
	return []slog.Attr{slog.String("secret_name", name), slog.String("secret_owner", owner)}
}
