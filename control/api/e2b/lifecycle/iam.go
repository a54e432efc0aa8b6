package lifecycle

import (
	"encoding/json"
	"maps"
	"slices"

	"ecs/control/api/e2b"
	"ecs/internal/task"
)

// tokenType is the only type of token that E2B has: a JWT whose subject is a SPIFFE ID.
const tokenType = "JWT-SVID"

// parseIAM reads the JSON member "iam" of a new sandbox. As in E2B, its tokens never enter the sandbox, and reach a
// server only through the rules that add headers.
func parseIAM(iam map[string]json.RawMessage) (all []task.Identity, _ error) {
	var tokens map[string]map[string]json.RawMessage
	if err := e2b.ReadMembers(iam, map[string]any{"tokens": &tokens}); err != nil {
		return nil, err
	}
	if len(tokens) > task.MaxIdentities {
		return nil, e2b.Invalid("iam must have at most %d tokens", task.MaxIdentities)
	}
	for _, name := range slices.Sorted(maps.Keys(tokens)) {
		if err := task.CheckIdentityName(name); err != nil {
			return nil, e2b.Invalid("the name %.64q of a token in iam %v", name, err)
		}
		var audience, kind string
		if err := e2b.ReadMembers(tokens[name], map[string]any{"audience": &audience, "tokenType": &kind}); err != nil {
			return nil, err
		}
		if err := task.CheckAudience(audience); err != nil {
			return nil, e2b.Invalid("the audience of the token %s in iam %v", name, err)
		}
		if kind != tokenType {
			return nil, e2b.Invalid("the tokenType of the token %s in iam must be %s", name, tokenType)
		}
		all = append(all, task.Identity{Name: name, Audience: audience, HeadersOnly: true})
	}
	return all, nil
}
