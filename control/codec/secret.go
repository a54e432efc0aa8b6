package codec

import (
	"slices"
	"strings"

	"ecs/control/codec/strictjson"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/secretform"
	"ecs/proto/api"
)

const maxSecretHosts = 20

// HeaderRule is a task.HeaderRule before it is encrypted. It has one text more than it has secrets.
type HeaderRule struct {
	Host, Header   string
	Texts, Secrets []string
	// Keep stands for the rule that the task already has for Host and Header. Texts and Secrets are empty then.
	Keep bool
}

// ParseSecret parses the body of PUT /v2/secrets/{name}.
func ParseSecret(body []byte) (value string, b state.Binding, err error) {
	err = strictjson.Parse(body, func(o *strictjson.Fields) {
		o.Guesses = map[string]string{"host": meant("hosts"), "headers": meant("header"), "user": meant("basic_user"), "secret": meant("value")}
		value = o.Text("value")
		if err := secretform.CheckValue(value); err != nil {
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
		}
		if err := secretform.CheckUser(b.BasicUser); err != nil {
			o.Faults.Add(o.At("basic_user"), "", "%v", err)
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
		switch host, err := secretform.ParseHost(text); {
		case err != nil:
			o.Faults.Add(at(o.At("hosts"), i), "", "%v", err)
		case !slices.Contains(hosts, host):
			hosts = append(hosts, host)
		}
	}
	return hosts
}

func secretHeader(o *strictjson.Fields) string {
	header, err := secretform.ParseHeader(o.Text("header"))
	if err != nil {
		o.Faults.Add(o.At("header"), "", "%v", err)
	}
	return header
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
		case secretform.CheckName(variable) != nil || secretform.CheckName(name) != nil:
			o.Faults.Add(at(o.At("secrets"), i), "", "must be the name of a stored secret, or VARIABLE=NAME; to pass a value, use secret_env (--secret-env)")
		case same < 0:
			uses = append(uses, task.SecretUse{Variable: variable, Name: name})
		case !strings.EqualFold(uses[same].Name, name):
			o.Faults.Add(at(o.At("secrets"), i), "", "sets the variable %s, which another secret sets too", variable)
		}
	}
	return uses
}
