package keys

import (
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/test/fake/apitest"
)

// callerOf returns a function that runs ecsctl with a key, and checks the exit status and parts of the output.
func callerOf(t *testing.T, w *apitest.World, key, secret string) func(args string, status int, says ...string) string {
	return func(args string, status int, says ...string) string {
		t.Helper()
		i := invoke(nil, "ECS_ENDPOINT="+w.URL, "ECS_KEY="+key, "ECS_SECRET="+secret)
		got := i.Run(strings.Fields(args))
		text := i.Out.String() + i.Err.String()
		for _, part := range says {
			if !strings.Contains(text, part) {
				t.Errorf("%s: %q is missing in:\n%s", args, part, text)
			}
		}
		if got != status {
			t.Errorf("%s: got the status %d, want %d:\n%s", args, got, status, text)
		}
		return i.Out.String()
	}
}

func TestARevocationListsTheKeysThatAnAdminHasMade(t *testing.T) {
	w, put := apitest.KeyWorld(t)
	put(access.Key{ID: "boss", Role: access.Admin})
	put(access.Key{ID: "thief", Role: access.Admin})
	put(access.Key{ID: "between", Role: access.Admin, CreatedBy: "thief"})
	put(access.Key{ID: "hidden", Name: "back\x1bdoor", Role: access.Admin, CreatedBy: "between"})
	put(access.Key{ID: "taken", Team: "red", CreatedBy: "boss"})
	put(access.Key{ID: "innocent", CreatedBy: "boss"})
	thief, boss := callerOf(t, w, "thief", "secret"), callerOf(t, w, "boss", "secret")
	thief("keys revoke between", 0)
	taken := strings.TrimSpace(strings.TrimPrefix(thief("keys rotate taken", 0), "taken:"))
	callerOf(t, w, "taken", taken)("keys rotate taken", 0) // which must not hide the thief's rotation
	out := boss("keys revoke --stop thief", 0, "hidden back", "(role admin)", "taken (role run, team red)", "audit log")
	if strings.Contains(out, "innocent") || strings.Contains(out, "between") || strings.Contains(out, "\x1b") {
		t.Errorf("got:\n%q", out)
	}
}

func TestADryRunListsWhatTheRevocationDoes(t *testing.T) {
	w, put := apitest.KeyWorld(t)
	w.Apply(state.Found{Cluster: "c"})
	put(access.Key{ID: "boss", Role: access.Admin})
	leaver, mate := put(access.Key{ID: "leaver", Team: "red"}), put(access.Key{ID: "mate", Team: "red"})
	solo := put(access.Key{ID: "solo"})
	put(access.Key{ID: "viewer", Team: "red", Role: access.Read})
	store := func(key []string, path, body string) {
		t.Helper()
		if a := w.Do("PUT", path, body, key...); a.Status != 200 {
			t.Fatalf("%s: got %d %s", path, a.Status, a.Body)
		}
	}
	const schedule, bound = `{"cron":"0 3 * * *","task":{"image":"busybox:1"}}`, `{"value":"x","hosts":["a.test"],"header":"X-Key: {}"}`
	store(leaver, "/v2/schedules/prices", schedule)
	store(mate, "/v2/schedules/others", schedule)
	store(mate, "/v2/secrets/PLAIN", `{"value":"x"}`)
	store(mate, "/v2/secrets/UNSEEN", bound)
	store(leaver, "/v2/secrets/KNOWN", bound)
	store(solo, "/v2/secrets/PRIVATE", `{"value":"x"}`)
	boss := callerOf(t, w, "boss", "secret")

	_, planned, _ := strings.Cut(boss("keys revoke --dry-run leaver", 0, "nothing was changed", "adopt", "  prices\n", "  KNOWN\n  PLAIN\n"), "\n")
	for _, unaffected := range []string{"others", "UNSEEN", "PRIVATE", "No other key"} {
		if strings.Contains(planned, unaffected) {
			t.Errorf("%s is listed:\n%s", unaffected, planned)
		}
	}
	if !w.Snapshot().Key("leaver").Counts() {
		t.Fatal("the dry run has revoked the key")
	}
	if _, done, _ := strings.Cut(boss("keys revoke leaver", 0), "\n"); done != planned {
		t.Errorf("the revocation printed:\n%s\nthe dry run:\n%s", done, planned)
	}
	boss("keys revoke --dry-run mate", 0, "until the team red gets a new key", "secret UNSEEN", "schedule prices")
	boss("keys revoke --dry-run solo", 0, "can ever use", "keys rotate", "secret PRIVATE")
	boss("keys revoke --dry-run viewer", 0, "Nothing else depends")
}

func TestADryRunSaysThatTheOnlyAdminKeyCannotBeRevoked(t *testing.T) {
	w, put := apitest.KeyWorld(t)
	put(access.Key{ID: "boss", Role: access.Admin})
	put(access.Key{ID: "past", Role: access.Admin, Expiry: access.Expiry{ExpiresAt: time.Now().Add(-time.Hour)}})
	boss := callerOf(t, w, "boss", "secret")
	boss("keys revoke --dry-run boss", 0, "is the only admin key")
	boss("keys revoke --dry-run past", 0, "would be revoked")
	put(access.Key{ID: "second", Role: access.Admin})
	boss("keys revoke --dry-run boss", 0, "would be revoked")
}

func TestAKeyIsRotatedAndExtended(t *testing.T) {
	w, put := apitest.KeyWorld(t)
	put(access.Key{ID: "boss", Role: access.Admin})
	boss := callerOf(t, w, "boss", "secret")
	id, secret, _ := strings.Cut(strings.TrimSpace(boss("keys create --name ci --expires 90d", 0, "(in 89d)")), ":")
	boss("keys ls", 0, "EXPIRES", "89d", "never")
	boss("keys create --expires 90", 2, "with a unit")
	boss("keys update team:a --expires 1d", 1, "no key belongs")
	boss("keys rotate team:a", 2, "one key")

	own := callerOf(t, w, id, secret)
	own("keys rotate boss", 1, "needs the role admin")
	rotated := own("keys rotate ci --overlap 1h", 0, id+":", "works until", "ECS_SECRET")
	own("keys rotate ci", 1, "only the present one")
	own = callerOf(t, w, id, strings.TrimSpace(strings.TrimPrefix(rotated, id+":")))
	own("keys show ci", 0, "Old secret ends", "(in 89d)")
	own("keys update ci --expires never", 1, "role admin")
	boss("keys update ci --expires never", 0, "never")
}
