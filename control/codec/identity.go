package codec

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"ecs/control/codec/strictjson"
	"ecs/internal/access"
	"ecs/internal/task"
)

// identities reads the tokens that a task asks for. It drops an entry that repeats an earlier one.
func identities(o *strictjson.Fields) (all []task.Identity) {
	entries := o.Texts("identity")
	if len(entries) > task.MaxIdentities {
		o.Faults.Add(o.At("identity"), "", "must have at most %d entries", task.MaxIdentities)
		return nil
	}
	for i, entry := range entries {
		id, err := parseIdentity(entry)
		same := slices.IndexFunc(all, func(other task.Identity) bool { return other.Name == id.Name })
		switch {
		case err != nil:
			o.Faults.Add(at(o.At("identity"), i), "", "%v", err)
		case same < 0:
			all = append(all, id)
		case all[same] != id:
			o.Faults.Add(at(o.At("identity"), i), "", "gives the token %s a second audience", id.Name)
		}
	}
	return all
}

// parseIdentity parses NAME=AUDIENCE, or the name of a cloud. Its error completes a sentence about the entry.
func parseIdentity(entry string) (id task.Identity, err error) {
	name, audience, hasAudience := strings.Cut(entry, "=")
	id = task.Identity{Name: name, Audience: audience, HasDefault: !hasAudience}
	if !hasAudience {
		if name != task.IdentityGoogle && name != task.IdentityAWS {
			return id, errors.New("must be google, aws or NAME=AUDIENCE, such as vault=https://vault.example.com")
		}
		return id, nil
	}
	if err := task.CheckIdentityName(name); err != nil {
		return id, fmt.Errorf("has a name that %w", err)
	}
	if name == task.IdentityGoogle {
		id.Audience, _, err = task.ParseGoogleProvider(audience)
	} else {
		err = task.CheckAudience(audience)
	}
	if err != nil {
		return id, fmt.Errorf("has an audience that %w", err)
	}
	return id, nil
}

// renderIdentities returns the entries for the tokens that only headers carry, or for the others.
func renderIdentities(s *task.Spec, headersOnly bool) (entries []string) {
	for _, id := range s.Identities {
		if id.HeadersOnly == headersOnly {
			entries = append(entries, id.String())
		}
	}
	return entries
}

// audiencesCeiling reads the audiences for which an owner's tasks may get tokens.
func audiencesCeiling(o *strictjson.Fields) []string {
	audiences := names(o, access.FieldAudiences)
	for i, audience := range audiences {
		if err := task.CheckAudience(audience); err != nil {
			o.Faults.Add(at(o.At(access.FieldAudiences), i), "", "%v", err)
		}
		if provider, _, err := task.ParseGoogleProvider(audience); err == nil {
			audiences[i] = provider
		}
	}
	return audiences
}
