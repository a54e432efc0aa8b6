package route

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"ecs/control/auth"
	"ecs/control/limit"
	"ecs/internal/access"
	"ecs/proto/api"
)

// authTimeout limits how long a request waits for the check of its secret. Only old keys
// with a slow hash take long. Clients have longer timeouts than this, so they get the answer
// that tells them to try again.
const authTimeout = 28 * time.Second

// Gate checks the secrets of keys for all protocols, and rate-limits the checks by client address.
type Gate struct {
	Keys    auth.Authenticator
	Callers *limit.Callers
}

// RefuseWhileBehind returns an error until this node knows which keys are valid. Call it before a check of
// credentials, and prefer its error, so that callers try again instead of taking their credentials for wrong.
func (g *Gate) RefuseWhileBehind() error {
	if !g.Keys.Behind() {
		return nil
	}
	return &api.Problem{Code: api.CodeNoLeader, Detail: "this control node has found no leader since it started, so it can't check " +
		"credentials; try again or use another node. A leader needs a majority of the control nodes, " +
		"and each one's health check (/readyz) says what is missing and where its log ends"}
}

// Check returns the principal of a key. Unless this node remembers the secret from an earlier check, the request counts
// against the limits of its address until the secret is verified.
func (g *Gate) Check(r *Request, key, secret string) (access.Principal, error) {
	if who, known := g.Keys.Remembered(key, secret); known {
		return who, nil
	}
	end, err := g.Callers.Address(r.Address(), time.Now())
	if err != nil {
		return access.Principal{}, err
	}
	who, err := g.Authenticate(r, key, secret)
	end(err == nil)
	if r.Body != http.NoBody { // without a body, an expired deadline would end the request; see RemoveDeadline
		r.setDeadline(time.Now().Add(ReadTimeout))
	}
	return who, err
}

// Authenticate is like Check, for a request that has been counted already.
func (g *Gate) Authenticate(r *Request, key, secret string) (access.Principal, error) {
	r.RemoveDeadline() // the check may take longer than ReadTimeout
	ctx, cancel := context.WithTimeout(r.Context(), authTimeout)
	defer cancel()
	who, err := g.Keys.Authenticate(ctx, auth.Attempt{Key: key, Secret: secret, From: r.Address()})
	switch {
	case err == nil:
		return who, nil
	case errors.As(err, new(*auth.ExpiredError)):
		r.Details = append(r.Details, slog.String("expired_key", key))
	case errors.Is(err, auth.ErrBehind):
		return access.Principal{}, &api.Problem{Code: api.CodeNoLeader, Detail: "this node can't check the key now; try again or use another node"}
	case ctx.Err() != nil && r.Context().Err() == nil && !errors.Is(err, auth.ErrWrongSecret):
		return access.Principal{}, &api.Problem{Code: api.CodeBusy, Detail: "too many requests wait for the check of their secret; try again"}
	}
	return access.Principal{}, err
}

// Refuse counts a request without valid credentials against the limits of its address, and returns the error for it.
func (g *Gate) Refuse(r *Request, detail string) error {
	end, err := g.Callers.Address(r.Address(), time.Now())
	if err != nil {
		return err
	}
	end(false)
	return Refusal(api.CodeUnauthorized, detail)
}
