package codec

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"ecs/control/codec/strictjson"
	"ecs/control/state"
	"ecs/internal/hostlist"
	"ecs/internal/task"
	"ecs/proto/api"
)

// MaxHeaderValue is the size of the value of an added header, in bytes. Few servers accept more.
const MaxHeaderValue = 16 << 10

const maxSecretName, maxSecretHosts, maxHeaderName = 128, 20, 256

// HeaderRule is a task.HeaderRule before it is encrypted. It has one text more than it has secrets.
type HeaderRule struct {
	Host, Header   string
	Texts, Secrets []string
	// Keep stands for the rule that the task already has for Host and Header. Texts and Secrets are empty then.
	Keep bool
}

// CheckSecretName checks the name of a stored secret. Its error completes a sentence about the name, and does not repeat it.
func CheckSecretName(name string) error {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-"
	if name == "" || len(name) > maxSecretName || name[0] == '-' || strings.Trim(name, allowed) != "" {
		return fmt.Errorf("must have 1 to %d letters, digits, underscores or hyphens, as in API_TOKEN, and must not begin with a hyphen", maxSecretName)
	}
	return nil
}

// CheckSecretValue checks the value of a stored secret. Its error completes a sentence about the value, and does not repeat it.
func CheckSecretValue(value string) error {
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

// ParseHeaderHost returns the stored spelling of a host that gets added headers, which may be a wildcard such as *.example.com. Its
// error completes a sentence about the host.
func ParseHeaderHost(text string) (string, error) {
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

// ParseSecret parses the body of PUT /v2/secrets/{name}.
func ParseSecret(body []byte) (value string, b state.Binding, err error) {
	err = strictjson.Parse(body, func(o *strictjson.Fields) {
		o.Guesses = map[string]string{"host": meant("hosts"), "headers": meant("header"), "user": meant("basic_user"), "secret": meant("value")}
		value = o.Text("value")
		if err := CheckSecretValue(value); err != nil {
			o.Faults.Add(o.At("value"), "", "%v", err)
		}
		hosts := o.Texts("hosts")
		b = state.Binding{Hosts: secretHosts(o, hosts), Header: secretHeader(o), BasicUser: o.Text("basic_user")}
		switch ways := o.Text("header") + b.BasicUser; {
		case hosts != nil && len(hosts) == 0:
			o.Faults.Add(o.At("hosts"), "", "must not be empty; to let programs read a secret that has hosts, remove it and store it again")
		case len(hosts) == 0 && ways != "":
			o.Faults.Add(o.At("hosts"), "", "is missing; it names the hosts that get the header, such as api.example.com")
		case len(hosts) > 0 && ways == "":
			o.Faults.Add(o.At("header"), "", `is missing; it says how the hosts get the secret, as in "Authorization: Bearer {}"`)
		case b.BasicUser != "" && ways != b.BasicUser:
			o.Faults.Add(o.At("basic_user"), "", "cannot be combined with header, because it sets the header Authorization itself")
		case strings.Contains(b.BasicUser, ":") || len(b.BasicUser) > maxHeaderName || !httpguts.ValidHeaderFieldValue(b.BasicUser):
			o.Faults.Add(o.At("basic_user"), "", "must be a user name without a colon; the password is the secret's value")
		}
	})
	return value, b, err
}

func secretHosts(o *strictjson.Fields, texts []string) (hosts []string) {
	if len(texts) > maxSecretHosts {
		o.Faults.Add(o.At("hosts"), "", "must have at most %d hosts", maxSecretHosts)
		return nil
	}
	for i, text := range texts {
		switch host, err := ParseHeaderHost(text); {
		case err != nil:
			o.Faults.Add(at(o.At("hosts"), i), "", "%v", err)
		case strings.HasPrefix(host, "*"):
			o.Faults.Add(at(o.At("hosts"), i), "", "must not be a wildcard, because whoever can create a subdomain would get the secret; list each host")
		case !slices.Contains(hosts, host):
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// secretHeader reads the header of a secret, and returns it as state.Binding has it. Its faults do not repeat it, because a
// caller may have written the value into it.
func secretHeader(o *strictjson.Fields) string {
	text := o.Text("header")
	name, value, found := strings.Cut(text, ":")
	name, value = strings.TrimSpace(name), strings.TrimSpace(value)
	switch err := CheckHeaderName(name); {
	case text == "":
	case !found || strings.Count(value, api.SecretInHeader) != 1 || len(value) > MaxHeaderValue || !httpguts.ValidHeaderFieldValue(value):
		o.Faults.Add(o.At("header"), "", `must be one line such as "Authorization: Bearer {}", with {} once in the place of the secret`)
	case err != nil:
		o.Faults.Add(o.At("header"), "", "%v", err)
	default:
		return name + ": " + value
	}
	return ""
}

// RenderSecret returns what the API shows of a stored secret.
func RenderSecret(s *state.Secret) api.Secret {
	return api.Secret{Name: s.Name, Owner: s.Owner, Hosts: s.Hosts, Header: s.Header, BasicUser: s.BasicUser, Version: int64(s.Version),
		CreatedAt: s.CreatedAt, UpdatedAt: s.UpdatedAt, UpdatedBy: s.UpdatedBy}
}

// secretUses reads the stored secrets that a task names. Its faults do not repeat an entry, which may have a value by mistake.
func secretUses(o *strictjson.Fields) (uses []task.SecretUse) {
	entries := o.Texts("secrets")
	if len(entries) > task.MaxSecretUses {
		o.Faults.Add(o.At("secrets"), "", "must have at most %d secrets", task.MaxSecretUses)
		return nil
	}
	for i, entry := range entries {
		variable, name, renamed := strings.Cut(entry, "=")
		if !renamed {
			name = variable
		}
		same := slices.IndexFunc(uses, func(u task.SecretUse) bool { return u.Variable == variable })
		switch {
		case CheckSecretName(variable) != nil || CheckSecretName(name) != nil:
			o.Faults.Add(at(o.At("secrets"), i), "", "must be the name of a stored secret, or VARIABLE=NAME; to pass a value, use secret_env (--secret-env)")
		case same < 0:
			uses = append(uses, task.SecretUse{Variable: variable, Name: name})
		case !strings.EqualFold(uses[same].Name, name):
			o.Faults.Add(at(o.At("secrets"), i), "", "sets the variable %s, which another secret sets too", variable)
		}
	}
	return uses
}
