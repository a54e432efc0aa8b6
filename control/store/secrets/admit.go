package secrets

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/hostlist"
	"ecs/internal/task"
)

// Admit checks the stored secrets that a new task names, and completes its spec. secretEnv has the task's own secret variables.
// If rules is not nil, they become the task's rules, and the task can get others while it runs.
//
// A task that is to have headers gets an allowlist, because only then its connections pass through the agent. Refusals are *task.Error.
func Admit(box Box, stored state.Secrets, t *task.Task, secretEnv []string, rules []codec.HeaderRule) (err error) {
	s := &t.Spec
	if rules != nil {
		if s.HeaderRules, err = SealRules(box, stored, t, rules); err != nil {
			return err
		}
	}
	s.StoredSecrets = slices.Clone(s.StoredSecrets) // a retry or a fork shares them with its original
	for i, use := range s.StoredSecrets {
		secret := stored.Find(t.Owner, use.Name)
		switch {
		case secret == nil:
			return errUnknown(t.Owner, use)
		case len(secret.Hosts) > 0:
			s.StoredSecrets[i].Hosts = secret.Hosts
		case len(use.Hosts) > 0:
			return refusal(task.CodeNoSecret, errLostHosts(use).Error())
		case task.SetsVariable(slices.Concat(s.Env, secretEnv), use.Variable):
			return refusal(task.CodeInvalidTask, fmt.Sprintf("the variable %s is given both as a stored secret and with a value; leave out one of them", use.Variable))
		}
	}
	hosts := s.HeaderHosts()
	if len(hosts) == 0 && rules == nil {
		return nil
	}
	switch s.Network {
	case task.NetworkEgress:
		s.Network, s.AllowHosts = task.NetworkHosts, []string{hostlist.Everything}
	case task.NetworkNone:
		host := append(hosts, "HOST")[0]
		return refusal(task.CodeInvalidTask, fmt.Sprintf("a secret is added to requests to %s, but the task has no network; add the host to allow_hosts (--allow-host %[1]s)", host))
	}
	s.Authority = cmp.Or(s.Authority, t.ID)
	return checkHeaders(withoutTokens(box, stored, t))
}

// checkHeaders refuses a task of which a header cannot be added.
func checkHeaders(v values) error {
	if err := firstMissing(v.headers()); err != nil {
		return &task.Error{Code: task.CodeNoSecret, Message: err.Error()}
	}
	return nil
}

// refusal returns an error that points to the field "secrets" of the request.
func refusal(code task.Code, text string) error {
	return &task.Error{Code: code, Message: "the task cannot get its secrets", Faults: []task.Fault{{Pointer: "/secrets", Detail: text, Code: code}}}
}

// errUnknown does not repeat what follows an equals sign, because a caller may have put a value there.
func errUnknown(owner string, use task.SecretUse) error {
	if use.Variable != use.Name {
		return refusal(task.CodeNoSecret, fmt.Sprintf("%s has no secret with the name that follows %s=; `ecsctl secrets ls` lists the names, "+
			"and secret_env (--secret-env) passes a value", access.OwnerText(owner), use.Variable))
	}
	return refusal(task.CodeNoSecret, fmt.Sprintf("%s has no secret %s; `ecsctl secrets set %[2]s` stores it", access.OwnerText(owner), use.Name))
}

// SealRules encrypts rules that are to replace those of t. It refuses a rule with a secret that does not exist, or that must not be
// sent to the rule's host or in its header. Refusals are *task.Error.
func SealRules(box Box, stored state.Secrets, t *task.Task, rules []codec.HeaderRule) (sealed []task.HeaderRule, err error) {
	uses := 0
	for _, given := range rules {
		rule, err := sealRule(box, t, given)
		if err != nil {
			return nil, err
		}
		if uses += len(rule.Secrets); uses > task.MaxSecretUses || len(rules) > task.MaxHeaderRules {
			return nil, &task.Error{Code: task.CodeInvalidTask,
				Message: fmt.Sprintf("a task can have at most %d added headers, which name secrets at most %d times", task.MaxHeaderRules, task.MaxSecretUses)}
		}
		sealed = append(sealed, rule)
	}
	changed := &task.Task{Owner: t.Owner, Spec: task.Spec{HeaderRules: sealed, Identities: t.Spec.Identities}}
	return sealed, checkHeaders(withoutTokens(box, stored, changed))
}

// sealRule encrypts one rule, or returns the rule of t that it keeps.
func sealRule(box Box, t *task.Task, given codec.HeaderRule) (rule task.HeaderRule, err error) {
	rule = task.HeaderRule{Host: given.Host, Header: http.CanonicalHeaderKey(given.Header), Secrets: given.Secrets}
	if given.Keep {
		for _, old := range t.Spec.HeaderRules {
			if old.Host == rule.Host && old.Header == rule.Header {
				return old, nil
			}
		}
		return rule, &task.Error{Code: task.CodeInvalidTask, Message: fmt.Sprintf(
			"the header %s for %s has a hidden value, which works only for a sandbox that already has this header for this host; send the real value", rule.Header, rule.Host)}
	}
	if rule.Sealed, err = box.Seal([]byte(strings.Join(given.Texts, textsApart)), ruleBoundTo(t.Owner, rule)); err != nil {
		return rule, fmt.Errorf("encrypt the header %s: %w", rule.Header, err)
	}
	return rule, nil
}

// PermitResume refuses to resume a sandbox whose next attempt would lack a variable. Refusals are *task.Error.
func PermitResume(box Box, stored state.Secrets, t *task.Task) error {
	if _, err := (values{box, stored, t, nil}).variables(nil); err != nil {
		return &task.Error{Code: task.CodeNoSecret, Task: t.ID, Message: fmt.Sprintf("the sandbox cannot be started again, and keeps its files: %v", err)}
	}
	return nil
}
