package codec

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ecs/internal/task"
)

func parseWithIdentity(entries ...string) (Request, error) {
	body, _ := json.Marshal(map[string]any{"image": "busybox:1", "identity": entries})
	return ParseTask(body)
}

func TestBadIdentitiesAreRefused(t *testing.T) {
	for want, entries := range map[string][]string{
		"must be google, aws or NAME=AUDIENCE": {"vault"},
		"has a name that must have":            {"../a=b"},
		"is reserved":                          {"google.json=b"},
		"has an audience that must have 1 to":  {"a="},
		"without spaces or commas":             {"a=b,c=d"},
		"with the project's number":            {"google=my-pool"},
		"a second audience":                    {"a=b", "a=c"},
		"at most 10":                           slices.Repeat([]string{"aws"}, 11),
	} {
		_, err := parseWithIdentity(entries...)
		if refused, ok := errors.AsType[*task.Error](err); !ok || !strings.Contains(refused.Faults[0].Detail, want) {
			t.Errorf("%q: got %+v, want %q", entries, refused, want)
		}
	}
}

func FuzzAnIdentityIsOneFileAndIsShownAsItCanBeSent(f *testing.F) {
	f.Add("vault=https://vault.example/?a=b")
	f.Add("aws")
	f.Add("google=projects/1/locations/global/workloadIdentityPools/pool/providers/ecs")
	f.Fuzz(func(t *testing.T, entry string) {
		r, err := parseWithIdentity(entry, entry)
		if err != nil {
			return
		}
		if name := r.Spec.Identities[0].Name; !filepath.IsLocal(name) || filepath.Base(name) != name {
			t.Errorf("got the name %q", name)
		}
		again, err := parseWithIdentity(renderSpec(&r.Spec).Identity...)
		if err != nil || len(again.Spec.Identities) != 1 || !slices.Equal(again.Spec.Identities, r.Spec.Identities) {
			t.Errorf("got %v and %v, want %v", again.Spec.Identities, err, r.Spec.Identities)
		}
	})
}
