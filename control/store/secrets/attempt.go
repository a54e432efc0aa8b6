package secrets

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// withheld is why the headers of a sandbox that has outlived a restore cannot be added any more.
const withheld = "the cluster was restored while this sandbox ran, so it gives the sandbox's machine no secrets; pause and resume the sandbox"

// ForAttempt returns a task's secret variables together with those of its stored secrets, and its headers, which are nil if it has
// no Spec.Authority. The error says why the attempt cannot start. A sandbox with saved files starts even if a header is missing,
// because removing a token must not lock its owner out. Only the requests that need the header fail then.
func ForAttempt(box Box, stored state.Secrets, t *task.Task, secretEnv []string,
	tokens map[string]string) (env []string, headers *task.Headers, err error) {
	v := values{box, stored, t, tokens}
	if env, err = v.variables(secretEnv); err != nil {
		return nil, nil, err
	}
	if t.Spec.Authority != "" && !t.Spec.Stored.Saved {
		err = firstMissing(v.headers())
	}
	return slices.Concat(secretEnv, env), Headers(box, stored, t, tokens), err
}

// Headers returns the present headers of a task, or nil if it has no Spec.Authority. It withholds the values and the key from an
// attempt that this cluster has not placed, because any agent can claim to run it. tokens has the attempt's identity
// tokens by name.
func Headers(box Box, stored state.Secrets, t *task.Task, tokens map[string]string) *task.Headers {
	if t.Spec.Authority == "" {
		return nil
	}
	h := &task.Headers{
		ByHost: values{box, stored, t, tokens}.presentHeaders(),
		Key:    box.MAC(fmt.Appendf(nil, "authority %q of %q", t.Spec.Authority, t.Owner)),
	}
	summed := h.ByHost
	if len(t.Spec.Identities) > 0 { // Each token is different, but a restored cluster must compute the same Sum.
		summed = withoutTokens(box, stored, t).presentHeaders()
	}
	h.Sum = box.MAC(fmt.Appendf(nil, "headers of %q: %q", t.ID, summed)) // fmt sorts the keys of maps
	if t.Recovery != "" {
		h.Key = nil
		for host := range h.ByHost {
			h.ByHost[host] = task.HostHeaders{Missing: withheld}
		}
	}
	return h
}

// OwnHeaders is like Headers, for a task that gets neither stored secrets nor identity tokens. Requests to the hosts
// whose headers need one are refused with the reason why.
func OwnHeaders(box Box, t *task.Task, why string) *task.Headers {
	h := Headers(box, state.Secrets{}, t, nil)
	if h == nil || why == "" {
		return h
	}
	for host, headers := range h.ByHost {
		if headers.Missing != "" {
			h.ByHost[host] = task.HostHeaders{Missing: why}
		}
	}
	return h
}

// Sources returns the stored secrets on which the Headers of a task depend, with nil for each that is missing. A change of one of them
// changes its pointer.
func Sources(stored state.Secrets, t *task.Task) (all []*state.Secret) {
	for _, name := range t.Spec.SecretNames() {
		all = append(all, stored.Find(t.Owner, name))
	}
	return all
}

// values decrypts the stored secrets of one task.
type values struct {
	box    Box
	stored state.Secrets
	*task.Task
	tokens map[string]string // the identity tokens that rules can name
}

// withoutTokens returns the values of a task in which a fixed text stands for each identity token.
func withoutTokens(box Box, stored state.Secrets, t *task.Task) values {
	tokens := make(map[string]string)
	for _, id := range t.Spec.Identities {
		tokens[id.Name] = api.SecretPlaceholder
	}
	return values{box, stored, t, tokens}
}

// presentHeaders is like headers, and also refuses the hosts that were removed from a secret. Such a host does not keep
// the task from starting.
func (v values) presentHeaders() map[string]task.HostHeaders {
	byHost := v.headers()
	for _, use := range v.Spec.StoredSecrets {
		for _, host := range use.Hosts {
			if s := v.stored.Find(v.Owner, use.Name); s != nil && len(s.Hosts) > 0 && !slices.Contains(s.Hosts, host) {
				const text = "the secret %s is no longer for %s; submit the task again to reach that host without it"
				byHost[host] = task.HostHeaders{Missing: fmt.Sprintf(text, use.Name, host)}
			}
		}
	}
	return byHost
}

// variables returns the variables of the task's stored secrets. A variable of the task's own replaces a placeholder, because some
// programs check the format of their token.
func (v values) variables(secretEnv []string) (env []string, _ error) {
	size := 0
	for _, use := range v.Spec.StoredSecrets {
		value, secret := api.SecretPlaceholder, v.stored.Find(v.Owner, use.Name)
		var err error
		switch {
		case task.SetsVariable(v.Spec.Env, use.Variable) || task.SetsVariable(secretEnv, use.Variable):
			continue
		case len(use.Hosts) > 0:
		case secret == nil:
			err = errMissing(use.Name)
		case len(secret.Hosts) > 0:
			err = fmt.Errorf("the secret %s has got hosts since the task was submitted, so no program may read it; submit the task again", use.Name)
		default:
			value, err = open(v.box, secret)
		}
		if size += len(value); size > task.MaxArgsBytes {
			err = fmt.Errorf("its stored secrets have more than %s together", api.Size(task.MaxArgsBytes))
		}
		if err != nil {
			return nil, err
		}
		env = append(env, use.Variable+"="+value)
	}
	return env, nil
}

// headers returns the headers of the task's stored secrets and rules.
func (v values) headers() map[string]task.HostHeaders {
	all := headerSet{byHost: map[string]task.HostHeaders{}}
	added := map[*state.Secret]bool{} // a task may name a secret for several variables
	for _, use := range v.Spec.StoredSecrets {
		switch secret := v.stored.Find(v.Owner, use.Name); {
		case len(use.Hosts) == 0:
		case secret == nil:
			all.add(use.Hosts, "", "", errMissing(use.Name))
		case len(secret.Hosts) == 0:
			all.add(use.Hosts, "", "", errLostHosts(use))
		case !added[secret]:
			added[secret] = true
			value, err := open(v.box, secret)
			all.add(secret.Hosts, headerName(secret.Binding), headerValue(secret.Binding, value), err)
		}
	}
	for _, rule := range v.Spec.HeaderRules {
		value, err := v.ruleValue(rule)
		all.add([]string{rule.Host}, rule.Header, value, err)
	}
	return all.byHost
}

func (v values) ruleValue(rule task.HeaderRule) (string, error) {
	plain, err := v.box.Open(rule.Sealed, ruleBoundTo(v.Owner, rule))
	texts := strings.Split(string(plain), textsApart)
	if err != nil || len(texts) != len(rule.Secrets)+1 {
		return "", fmt.Errorf("the task has a rule for the header %s, but %w", rule.Header, errSealKey)
	}
	value := texts[0]
	for i, name := range rule.Secrets {
		part, err := v.rulePart(rule, texts, name)
		if value += part + texts[i+1]; err != nil || checkHeaderValue(value) != nil {
			return value, err // headerSet.add refuses it, and it must not grow without a limit
		}
	}
	return value, nil
}

// rulePart returns the value of one stored secret or identity token that a rule names.
func (v values) rulePart(rule task.HeaderRule, texts []string, name string) (string, error) {
	if identity, isToken := task.ReferencedToken(name); isToken {
		token, ok := v.tokens[identity]
		if !ok {
			return "", fmt.Errorf("the task has no identity token %s; name it in iam when you create the sandbox, "+
				"with an audience that your quota allows", identity)
		}
		return token, nil
	}
	secret := v.stored.Find(v.Owner, name)
	if secret == nil {
		return "", errMissing(name)
	}
	if len(secret.Hosts) > 0 && !follows(rule, texts, secret.Binding) {
		return "", fmt.Errorf("the secret %s may be sent only to %s, and only as `%s`", name, strings.Join(secret.Hosts, " and "),
			cmp.Or(secret.Header, "ecsctl run --secret "+name))
	}
	return open(v.box, secret)
}

// follows reports whether a rule sends a secret exactly as its binding does. A server may echo another header, or a malformed value.
func follows(rule task.HeaderRule, texts []string, b state.Binding) bool {
	_, form, _ := strings.Cut(b.Header, ": ")
	before, after, found := strings.Cut(form, api.SecretInHeader)
	return found && slices.Contains(b.Hosts, rule.Host) && rule.Header == headerName(b) && slices.Equal(texts, []string{before, after})
}

// headerSet collects the headers of one task.
type headerSet struct {
	byHost map[string]task.HostHeaders
	size   int
}

// add adds a header for some hosts. If failure is not nil, or the header is not valid, it records why the hosts lack a header.
func (s *headerSet) add(hosts []string, name, value string, failure error) {
	if err := checkHeaderValue(value); failure == nil && err != nil {
		failure = fmt.Errorf("a secret is sent in the header %s, but %w", name, err)
	}
	for _, host := range hosts {
		h, err := s.byHost[host], failure
		if _, twice := h.Values[name]; err == nil && twice { // also if they are equal, or a caller could test guesses of a value
			err = fmt.Errorf("two secrets of the task set the header %s; leave out one of them", name)
		}
		if s.size += len(name) + len(value); err == nil && s.size > task.MaxHeaderBytes {
			err = fmt.Errorf("the added headers of the task have more than %s together", api.Size(task.MaxHeaderBytes))
		}
		switch {
		case h.Missing != "":
		case err != nil:
			s.byHost[host] = task.HostHeaders{Missing: err.Error()}
		case h.Values == nil:
			s.byHost[host] = task.HostHeaders{Values: map[string]string{name: value}}
		default:
			h.Values[name] = value
		}
	}
}

// firstMissing returns why a header cannot be added, or nil if all can.
func firstMissing(byHost map[string]task.HostHeaders) error {
	for _, host := range slices.Sorted(maps.Keys(byHost)) {
		if why := byHost[host].Missing; why != "" {
			return errors.New("the headers for " + host + " cannot be added, because " + why)
		}
	}
	return nil
}

func errMissing(name string) error {
	return fmt.Errorf("there is no secret %s; `ecsctl secrets set %[1]s` stores it", name)
}

func errLostHosts(use task.SecretUse) error {
	return fmt.Errorf("the secret %s has been replaced by one without hosts; store it with `ecsctl secrets set %[1]s --host %s`", use.Name, use.Hosts[0])
}
