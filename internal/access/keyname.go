package access

import (
	"fmt"
	"iter"
	"strings"
)

// KeyNamed returns the id of the key with a name, or "" if there is none. Revoked keys count only if
// no valid key has the name. If several keys remain, the error lists their ids.
func KeyNamed(keys iter.Seq[*Key], name string) (string, error) {
	var ids, revoked []string
	for k := range keys {
		switch {
		case k.Name != name || name == "":
		case k.Counts():
			ids = append(ids, k.ID)
		default:
			revoked = append(revoked, k.ID)
		}
	}
	if len(ids) == 0 {
		ids = revoked
	}
	switch len(ids) {
	case 0:
		return "", nil
	case 1:
		return ids[0], nil
	}
	return "", fmt.Errorf("%d keys are called %q: use the id of one, such as %s", len(ids), name, strings.Join(ids[:min(len(ids), 5)], ", "))
}

// KeyLabel names a key or an owner for people. Names are not unique, so the label ends with the start of the id. A
// team, and a key without a name, stay as they are.
func KeyLabel(id, name string) string {
	if _, team := TeamOf(id); team || name == "" {
		return id
	}
	return fmt.Sprintf("%s (%.8s)", name, id)
}
