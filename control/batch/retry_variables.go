package batch

import (
	"fmt"
	"slices"
	"strings"

	"ecs/internal/lazy"
	"ecs/internal/task"
	"ecs/proto/api"
)

// NewValues are the variables that a retry sets. Each replaces every earlier variable of its name, of whichever kind, and also
// an item's own. The zero value changes nothing.
type NewValues struct {
	env, secretEnv []string
	stored         []task.SecretUse
	names          map[string]bool
	// withColumn has the names whose values seem to have a {column}. surelyColumn is one of them whose braces
	// are not just a part of a password.
	withColumn   map[string]bool
	surelyColumn string
}

// likeAColumn matches a name in single braces that is no variable of a shell.
var likeAColumn = lazy.Regexp(`(?:^|[^${])(\{\pL[^{}"':;,=]*\})`)

// ValuesOf returns the new values for the members env, secret_env and secrets of a retry.
func ValuesOf(env, secretEnv []string, stored []task.SecretUse) NewValues {
	v := NewValues{env: env, secretEnv: secretEnv, stored: stored, names: make(map[string]bool), withColumn: make(map[string]bool)}
	for i, variable := range slices.Concat(env, secretEnv) {
		name, value, _ := strings.Cut(variable, "=")
		v.names[name] = true
		if found := likeAColumn().FindStringSubmatch(value); found != nil {
			if v.withColumn[name] = true; i < len(env) || found[1] == value {
				v.surelyColumn = name
			}
		}
	}
	for _, use := range stored {
		v.names[use.Variable] = true
	}
	return v
}

// ApplyTo changes the task that all items share. It does not write to the lists that the earlier batch has.
func (v NewValues) ApplyTo(s *task.Spec, secrets *task.Secrets) error {
	if len(v.names) == 0 {
		return nil
	}
	s.Env, secrets.Env = append(v.others(s.Env), v.env...), append(v.others(secrets.Env), v.secretEnv...)
	s.StoredSecrets = append(slices.DeleteFunc(slices.Clone(s.StoredSecrets), func(u task.SecretUse) bool { return v.names[u.Variable] }), v.stored...)
	if len(s.StoredSecrets) > task.MaxSecretUses || len(strings.Join(slices.Concat(s.Env, secrets.Env), " ")) > api.MaxBodyV2 {
		return &task.Error{Code: task.CodeTooLarge, Message: fmt.Sprintf("together with those of the earlier batch, a retry may have at most %s of variables "+
			"and %d stored secrets: submit a new batch", api.Size(api.MaxBodyV2), task.MaxSecretUses)}
	}
	return nil
}

// applyToItem removes the item's own variables that have a new value. It refuses a value that was meant to be filled
// in from the item's row, because the cluster does not have the table.
func (v NewValues) applyToItem(item *Item) error {
	if v.surelyColumn != "" && len(item.Cells) > 0 {
		return errColumn(v.surelyColumn)
	}
	for _, variable := range slices.Concat(item.Env, item.SecretEnv) {
		if name, _, _ := strings.Cut(variable, "="); v.withColumn[name] {
			return errColumn(name)
		}
	}
	item.Env, item.SecretEnv = v.others(item.Env), v.others(item.SecretEnv)
	return nil
}

// others returns a copy of env without the variables that have a new value.
func (v NewValues) others(env []string) []string {
	return slices.DeleteFunc(slices.Clone(env), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return v.names[name]
	})
}

func errColumn(variable string) error {
	return &task.Error{Code: task.CodeInvalidTask, Message: fmt.Sprintf("the new value of %s seems to name a {column}, but a retry cannot fill in cells: "+
		"leave out the variable to keep each item's value, or submit a new batch", variable)}
}
