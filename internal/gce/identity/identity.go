// Package identity checks the signed identities of Google Compute Engine instances.
package identity

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"ecs/internal/gce"
)

const (
	issuer = "https://accounts.google.com"
	// keysURL has the public keys with which Google signs identities.
	keysURL    = "https://www.googleapis.com/oauth2/v3/certs"
	keysWithin = 5 * time.Second
)

// Audience returns the audience of an identity with which an instance asks a cluster for a
// certificate. It contains the SHA-256 of the public key in the certificate request, so the
// identity is of no use to the holder of another key.
func Audience(cluster, role string, publicKey [32]byte) string {
	return strings.Join([]string{"ecs", cluster, role, hex.EncodeToString(publicKey[:])}, "/")
}

// Instance describes the machine that an identity belongs to.
type Instance struct {
	Project, Zone, Name, ID string
	Account                 string // email address of the service account
}

// Verifier checks identities. It gets Google's keys when it needs them, and keeps them.
type Verifier struct{ keys oidc.KeySet }

// NewVerifier returns a Verifier. It does no I/O.
func NewVerifier() *Verifier {
	ctx := oidc.ClientContext(context.Background(), &http.Client{Timeout: keysWithin})
	url := cmp.Or(strings.TrimSuffix(gce.Endpoint("oauth2/v3/certs"), "/"), keysURL)
	return &Verifier{oidc.NewRemoteKeySet(ctx, url)}
}

// Verify checks an identity's signature, issuer, audience and time, and returns the instance
// that it is about. Errors are for the operator and not for the sender.
func (v *Verifier) Verify(ctx context.Context, token, audience string) (Instance, error) {
	checked, err := oidc.NewVerifier(issuer, v.keys, &oidc.Config{ClientID: audience}).Verify(ctx, token)
	if err != nil {
		return Instance{}, err
	}
	var claims struct {
		Email    string `json:"email"`
		Verified bool   `json:"email_verified"`
		Google   struct {
			Engine struct {
				Project string `json:"project_id"`
				Zone    string `json:"zone"`
				ID      string `json:"instance_id"`
				Name    string `json:"instance_name"`
			} `json:"compute_engine"`
		} `json:"google"`
	}
	if err := checked.Claims(&claims); err != nil {
		return Instance{}, fmt.Errorf("read the identity: %w", err)
	}
	e := claims.Google.Engine
	i := Instance{Project: e.Project, Zone: e.Zone, Name: e.Name, ID: e.ID, Account: claims.Email}
	switch {
	case len(checked.Audience) != 1:
		return i, fmt.Errorf("the identity is for %d audiences", len(checked.Audience))
	case i.Project == "" || i.Zone == "" || i.ID == "":
		// Whoever has a key of the service account can get such a token anywhere.
		return i, errors.New("the identity does not say which instance it is about")
	case i.Account == "" || !claims.Verified:
		return i, errors.New("the identity has no verified service account")
	}
	return i, nil
}
