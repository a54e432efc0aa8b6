// Package secrets encrypts the secrets that owners store, checks the tasks that name them, and decrypts them for an attempt.
//
// A task's record has only the names. The leader looks up the values whenever it sends an attempt to an agent, so each attempt
// gets the present ones. A secret without hosts becomes a variable. A secret with hosts becomes a header that the agent adds to
// HTTPS requests, and the leader sends that again after each change. Nothing in this package lets such a secret go to another
// host or into another header, because any key of its team could then read it. Changing its hosts replaces its value.
//
// The package keeps no state. No error contains a value.
package secrets

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"golang.org/x/net/http/httpguts"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/secretform"
	"ecs/proto/api"
)

// Box encrypts, decrypts and hashes with the cluster's seal key. It is implemented by *seal.Box.
type Box interface {
	Seal(plain, bound []byte) ([]byte, error)
	Open(sealed, bound []byte) ([]byte, error)
	MAC(data []byte) []byte
}

// textsApart is the separator with which the literal texts of a rule are joined before they are encrypted. No header can contain it.
const textsApart = "\x00"

var errSealKey = errors.New("it could not be decrypted, because the control nodes do not have the seal key with which it was stored")

// boundTo returns the associated data for encryption, which keeps a value from being decrypted for another owner or name.
func boundTo(s *state.Secret) []byte {
	return fmt.Appendf(nil, "secret %q of %q", strings.ToLower(s.Name), s.Owner)
}

// ruleBoundTo does the same for a rule. It leaves out the task, so that a fork can copy the rule.
func ruleBoundTo(owner string, r task.HeaderRule) []byte {
	return fmt.Appendf(nil, "header %q for %q of %q", r.Header, r.Host, owner)
}

// Seal sets s.Sealed to the encrypted value. It refuses a value that the header of s cannot carry. If s has no hosts, that is the
// header of the stored secret that s replaces. Refusals are *task.Error.
func Seal(box Box, stored state.Secrets, s *state.Secret, value string) (err error) {
	binding := s.Binding
	if old := stored.Find(s.Owner, s.Name); old != nil && len(binding.Hosts) == 0 {
		binding = old.Binding
	}
	if len(binding.Hosts) > 0 {
		if err := checkHeaderValue(headerValue(binding, value)); err != nil {
			return &task.Error{Code: task.CodeInvalidTask, Message: fmt.Sprintf("the secret %s is sent in a header, but %v", s.Name, err)}
		}
	}
	if s.Sealed, err = box.Seal([]byte(value), boundTo(s)); err != nil {
		return fmt.Errorf("encrypt the secret %s: %w", s.Name, err)
	}
	return nil
}

func open(box Box, s *state.Secret) (string, error) {
	value, err := box.Open(s.Sealed, boundTo(s))
	if err != nil {
		return "", fmt.Errorf("the secret %s exists, but %w", s.Name, errSealKey)
	}
	return string(value), nil
}

// headerName returns the canonical name of the header that carries a secret with hosts.
func headerName(b state.Binding) string {
	if name, _, ok := strings.Cut(b.Header, ":"); ok {
		return http.CanonicalHeaderKey(name)
	}
	return "Authorization"
}

func headerValue(b state.Binding, secret string) string {
	if _, value, ok := strings.Cut(b.Header, ": "); ok {
		return strings.Replace(value, api.SecretInHeader, secret, 1)
	}
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(b.BasicUser+":"+secret))
}

func checkHeaderValue(value string) error {
	switch {
	case len(value) > secretform.MaxHeaderValue:
		return fmt.Errorf("that would have more than %s", api.Size(secretform.MaxHeaderValue))
	case !httpguts.ValidHeaderFieldValue(value):
		return errors.New("that cannot contain a line break or another control character")
	}
	return nil
}
