package control

import (
	"context"
	"net/http"
	"time"

	"ecs/control/auth"
	"ecs/internal/access"
)

// Operator returns a handler of the HTTP API for whoever operates this machine: every
// caller is an admin and needs no key. It must only be served on the admin socket.
func (s *Server) Operator() (http.Handler, error) { return s.handlerFor(operator{}) }

// operator accepts any credentials. It implements api.Authenticator.
type operator struct{}

// operatorName is the caller's key in logs.
const operatorName = "root"

func (operator) who() access.Principal {
	return access.Principal{Key: operatorName, Owner: operatorName, Role: access.Admin}
}

// Remembered implements api.Authenticator.
func (o operator) Remembered(string, string) (access.Principal, bool) { return o.who(), true }

// Authenticate implements api.Authenticator.
func (o operator) Authenticate(context.Context, auth.Attempt) (access.Principal, error) {
	return o.who(), nil
}

// Holder implements api.Authenticator. Nobody can sign in to the dashboard here.
func (operator) Holder(string) (who access.Principal, stamp string, ok bool) { return who, "", false }

// StillValid implements api.Authenticator.
func (operator) StillValid(access.Principal) bool { return true }

// Changed implements api.Authenticator.
func (operator) Changed() (changed <-chan struct{}, again time.Duration) { return nil, 0 }
