// Package secretform checks the parts of stored secrets and of added headers, for the control nodes and for ecsctl. Its errors
// repeat no text in which a caller may have put a value.
package secretform

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"ecs/internal/hostlist"
	"ecs/proto/api"
)

// MaxHeaderValue is the size of the value of an added header, in bytes. Few servers accept more.
const MaxHeaderValue = 16 << 10

const maxName, maxHeaderName, maxUser = 128, 256, 256

// CheckName checks the name of a stored secret. Its error completes a sentence about the name, and does not repeat it.
func CheckName(name string) error {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-"
	if name == "" || len(name) > maxName || name[0] == '-' || strings.Trim(name, allowed) != "" {
		return fmt.Errorf("must have 1 to %d letters, digits, underscores or hyphens, as in API_TOKEN, and must not begin with a hyphen", maxName)
	}
	return nil
}

// CheckValue checks the value of a stored secret. Its error completes a sentence about the value, and does not repeat it.
func CheckValue(value string) error {
	switch {
	case value == "":
		return errors.New("is missing or empty")
	case len(value) > api.MaxSecretBytes:
		return fmt.Errorf("has %d bytes, and may have at most %s", len(value), api.Size(api.MaxSecretBytes))
	case strings.ContainsRune(value, 0):
		return errors.New("contains a zero byte, which no variable or header can have; encode a binary value with base64")
	}
	return nil
}

// CheckHeaderName checks the name of a header that is to be added to requests. Its error completes a sentence about the header.
func CheckHeaderName(name string) error {
	ofConnection := []string{"Connection", "Content-Length", "Expect", "Host", "Keep-Alive", "Proxy-Connection", "Te", "Trailer", "Transfer-Encoding", "Upgrade"}
	switch {
	case len(name) > maxHeaderName || !httpguts.ValidHeaderFieldName(name):
		return errors.New("must have a name such as Authorization or X-API-Key")
	case slices.Contains(ofConnection, http.CanonicalHeaderKey(name)):
		return fmt.Errorf("must not be %s, which controls how a request is sent", name)
	}
	return nil
}

// ParseRuleHost returns the stored spelling of a host that gets added headers, which may be a wildcard such as *.example.com. Its
// error completes a sentence about the host.
func ParseRuleHost(text string) (string, error) {
	entry, err := hostlist.ParseEntry(text)
	host := strings.TrimSuffix(entry.String(), ":443")
	switch {
	case err != nil && strings.Contains(text, "://"):
		return "", err
	case err != nil || !entry.IsName():
		return "", errors.New("must be one host name such as api.example.com, without a path")
	case strings.Contains(host, ":"):
		return "", errors.New("must have no port, because headers are added only to HTTPS requests on port 443")
	}
	return host, nil
}

// ParseHost is like ParseRuleHost for a host of a stored secret, which must not be a wildcard.
func ParseHost(text string) (string, error) {
	host, err := ParseRuleHost(text)
	if strings.HasPrefix(host, "*") {
		return "", errors.New("must not be a wildcard, because whoever can create a subdomain would get the secret; list each host")
	}
	return host, err
}

// ParseHeader returns the header of a stored secret as "NAME: VALUE", or "" for an empty text. Its error completes a sentence about the header.
func ParseHeader(text string) (string, error) {
	name, value, found := strings.Cut(text, ":")
	name, value = strings.TrimSpace(name), strings.TrimSpace(value)
	switch err := CheckHeaderName(name); {
	case text == "":
		return "", nil
	case !found || strings.Count(value, api.SecretInHeader) != 1 || len(value) > MaxHeaderValue || !httpguts.ValidHeaderFieldValue(value):
		return "", errors.New(`must be one line such as "Authorization: Bearer {}", with {} once in the place of the secret`)
	case err != nil:
		return "", err
	}
	return name + ": " + value, nil
}

// CheckUser checks the user whose password a stored secret is. Its error completes a sentence about the user.
func CheckUser(user string) error {
	if strings.Contains(user, api.SecretInHeader) {
		return errors.New(`must not contain {}, because the secret is the password; to send a token as the user, ` +
			`store the base64 of "TOKEN:" with the header "Authorization: Basic {}"`)
	}
	if strings.Contains(user, ":") || len(user) > maxUser || !httpguts.ValidHeaderFieldValue(user) {
		return errors.New("must be a user name without a colon; the password is the secret's value")
	}
	return nil
}
