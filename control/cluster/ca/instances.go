package ca

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"ecs/internal/gce/identity"
	"ecs/internal/pki"
	"ecs/internal/task"
)

// Instances are the Google Compute Engine instances that may join the cluster with their
// signed identity instead of a token: those of one project with one of two service accounts.
type Instances struct {
	Project string
	// ControlAccount and AgentAccount are the email addresses of the service accounts. Instances with ControlAccount may become control nodes
	// or agents, and instances with AgentAccount only agents. An empty address admits nobody.
	ControlAccount, AgentAccount string
	// Verify checks an identity for an audience; see identity.Verifier.
	Verify func(ctx context.Context, token, audience string) (identity.Instance, error)
}

// admissible returns an error if an instance may not get a certificate for the role.
func (c *Instances) admissible(i identity.Instance, role pki.Role) error {
	if i.Project != c.Project {
		return fmt.Errorf("the instance belongs to the project %s, and --gce-project is %s", i.Project, c.Project)
	}
	accounts := []string{c.ControlAccount}
	if role == pki.RoleAgent {
		accounts = append(accounts, c.AgentAccount)
	}
	for _, account := range accounts {
		if account != "" && strings.EqualFold(i.Account, account) {
			return nil
		}
	}
	return fmt.Errorf("the service account %s may not become a node with the role %s; see --gce-control-account and --gce-agent-account", i.Account, role)
}

// admitInstance answers the certificate request of a cloud instance. The signed identity is valid
// only for this request's key. The reason for a refusal goes to the log, and not to the caller.
func (a *Authority) admitInstance(ctx context.Context, r Admission, id pki.Identity) (Admitted, error) {
	signer := a.cfg.Signer
	instance, err := a.identify(ctx, r, id)
	if err != nil {
		a.cfg.Log.WarnContext(ctx, "an instance was refused: its identity is not accepted", "role", r.Role, "project", instance.Project, "zone", instance.Zone,
			"instance", instance.Name, "instance_id", instance.ID, "account", instance.Account, "err", err)
		return Admitted{}, ErrIdentityRefused
	}
	// The state must include every revocation that was committed before this request.
	if err := a.cfg.State.Sync(ctx); err != nil {
		return Admitted{}, fmt.Errorf("check whether the node's key was revoked: %w", errors.Join(errNoLeader, err))
	}
	if a.cfg.State.Snapshot().RevokedNode(id.ID) != nil {
		return Admitted{}, errRevokedKey
	}
	cert, err := signer.CA.Sign(r.RequestPEM, id, time.Now(), pki.NodeLifetime)
	if err != nil {
		return Admitted{}, &task.Error{Code: task.CodeBadRequest, Message: err.Error()}
	}
	got := a.admitted(r, id, cert)
	got.Instance = fmt.Sprintf("%s/%s/%s (%s)", instance.Project, instance.Zone, instance.Name, instance.ID)
	return got, nil
}

// identify verifies the identity in a request, and checks that the instance may have the requested role.
func (a *Authority) identify(ctx context.Context, r Admission, id pki.Identity) (identity.Instance, error) {
	allowed := a.cfg.Signer.Instances
	if allowed == nil {
		return identity.Instance{}, errors.New("this control node admits nodes with join tokens only, because --gce-project is not set")
	}
	key, err := pki.RequestKey(r.RequestPEM)
	if err != nil {
		return identity.Instance{}, err
	}
	instance, err := allowed.Verify(ctx, r.Identity, identity.Audience(id.Cluster, r.Role, key))
	if err != nil {
		return instance, err
	}
	return instance, allowed.admissible(instance, id.Role)
}
