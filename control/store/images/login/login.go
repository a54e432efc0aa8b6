// Package login encrypts the logins that owners store for registries, and finds the one for an image.
package login

import (
	"cmp"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// Cipher encrypts a login. It is the method Seal of a seal.Box.
type Cipher func(text, bound []byte) ([]byte, error)

// Opener decrypts stored logins. It is implemented by *seal.Box.
type Opener interface {
	Open(sealed, bound []byte) ([]byte, error)
}

// boundTo returns the associated data for encryption, which keeps a login from being decrypted for another owner or registry.
func boundTo(l *state.Login) []byte {
	return fmt.Appendf(nil, "login of %q for %q", l.Owner, l.Registry)
}

// Seal sets l.Sealed to the encrypted credentials.
func Seal(seal Cipher, l *state.Login, auth *task.RegistryAuth) error {
	plain, err := proto.Marshal(wire.FromSecrets(&task.Secrets{Auth: auth}))
	if err == nil {
		l.Sealed, err = seal(plain, boundTo(l))
	}
	if err != nil {
		return fmt.Errorf("seal the credentials for %s: %w", l.Registry, err)
	}
	return nil
}

// For returns the owner's credentials for the registry from which a node would pull an image, or nil if there are none.
func For(box Opener, sn *state.Snapshot, node task.NodeID, owner, image string) (*task.RegistryAuth, error) {
	n := sn.Node(node)
	if n == nil || len(sn.Images().Logins(owner)) == 0 {
		return nil, nil
	}
	l := find(sn, n.Attributes[api.AttributeDefaultRegistry], owner, image)
	if l == nil {
		return nil, nil
	}
	var m ecsv1.Secrets
	plain, err := box.Open(l.Sealed, boundTo(l))
	if err == nil {
		err = proto.Unmarshal(plain, &m)
	}
	if err != nil {
		return nil, fmt.Errorf("open the credentials for %s: %w", l.Registry, err)
	}
	return wire.ToSecrets(&m).Auth, nil
}

// Applies reports whether For would return credentials for any node.
func Applies(sn *state.Snapshot, owner, image string) bool {
	if len(sn.Images().Logins(owner)) == 0 {
		return false
	}
	defaults := map[string]bool{"": true}
	for n := range sn.Nodes() {
		defaults[n.Attributes[api.AttributeDefaultRegistry]] = true
	}
	for registry := range defaults {
		if find(sn, registry, owner, image) != nil {
			return true
		}
	}
	return false
}

// find returns the owner's login for an image, or nil. The agent's default registry applies to an image name without a
// registry. An agent that is too old to report its default gets no login for such a name, because it might send the
// password to the wrong registry.
func find(sn *state.Snapshot, defaultRegistry, owner, image string) *state.Login {
	names := codec.Registries{Default: cmp.Or(defaultRegistry, "not known")}
	registry, _, _ := strings.Cut(names.RepositoryOf(image), "/")
	return sn.Images().Login(owner, codec.LoginHost(registry))
}
