package auth

import (
	"context"
	"time"

	"ecs/internal/access"
)

// Operator treats every caller as an admin. It implements Authenticator for the admin
// socket, and must never be used for a network port.
type Operator struct{}

// operatorName is the caller's key in logs.
const operatorName = "root"

func (Operator) who() access.Principal {
	return access.Principal{Key: operatorName, Owner: operatorName, Role: access.Admin}
}

// Behind implements Authenticator. The admin socket must work without a leader.
func (Operator) Behind() bool { return false }

// Remembered implements Authenticator.
func (o Operator) Remembered(string, string) (access.Principal, bool) { return o.who(), true }

// Authenticate implements Authenticator.
func (o Operator) Authenticate(context.Context, Attempt) (access.Principal, error) {
	return o.who(), nil
}

// Holder implements Authenticator. Nobody can sign in to the dashboard here.
func (Operator) Holder(string) (who access.Principal, stamp string, ok bool) { return who, "", false }

// FormerHolder implements Authenticator.
func (o Operator) FormerHolder(key string) (who access.Principal, stamp string, ok bool) {
	return o.Holder(key)
}

// StillValid implements Authenticator.
func (Operator) StillValid(access.Principal) bool { return true }

// Changed implements Authenticator.
func (Operator) Changed() (changed <-chan struct{}, again time.Duration) { return nil, 0 }
