package doctor

import (
	"errors"
	"strings"

	"ecs/proto/api"
)

// storeRunbook is the section of the runbooks that a control node's warning about the store names.
// objectStore reports the same problem with its cause, so the other checks leave the warning out.
const storeRunbook = "The object store fails"

// fullStoreRunbook is like storeRunbook for a store that is full, or nearly so.
const fullStoreRunbook = "The object store is full"

// objectStore judges a control node's answer to the request to test the object store.
func objectStore(s *api.ObjectStore, err error) []Finding {
	refused := new(api.Problem)
	errors.As(err, &refused)
	switch {
	case refused.Code == api.CodeNotFound:
		return well("this version of the cluster has none, so results are kept on the agents")
	case refused.Code == api.CodeForbidden:
		return []Finding{warn("Use a key with the role operate, or run `ecsctl doctor` as root on a control node.", "it was not tested, because this key may not do that")}
	case err != nil:
		return []Finding{fault("Look at the control nodes first.", "it can't be tested: %v", err)}
	case !s.Enabled && s.URL == "":
		return well("the cluster has none, so results are kept on the agents")
	}
	var found []Finding
	if s.RefusesWrites {
		const detail = "%s is full or refuses writes, so pauses and backups fail, " +
			"and new results stay on the agents: %s"
		remedy := seeRunbook(fullStoreRunbook) + " Otherwise: " + storeRemedy(s.URL)
		found = append(found, fault(remedy, detail, s.URL, s.Problem))
	} else if s.Problem != "" {
		found = append(found, fault(storeRemedy(s.URL), "%s does not work, so new results stay on the agents and stored ones may be unreadable: %s", s.URL, s.Problem))
	}
	if s.NearlyFull != "" && !s.RefusesWrites {
		found = append(found, warn(seeRunbook(fullStoreRunbook), "%s is nearly full: %s", s.URL, s.NearlyFull))
	} else if s.RefusedRecently && s.Problem == "" {
		const detail = " accepts a test object, but has refused a write in the last 15 minutes, as a full store does"
		found = append(found, Finding{Severity: Advice, Remedy: seeRunbook(fullStoreRunbook), Detail: s.URL + detail})
	}
	if !s.Enabled {
		found = append(found, Finding{Severity: Advice, Detail: s.URL + " is not used until the upgrade of the cluster is finalized",
			Remedy: "Upgrade all control nodes. Then wait an hour, or run `ecsctl cluster upgrade finalize` (ops/runbooks/upgrade.md)."})
	}
	if s.Waiting > 0 {
		found = append(found, warn("The leader copies them as soon as the store works. If the number keeps growing, `not_stored_because` in a task's JSON says why its agent could not upload.",
			"results that are only on an agent and wait for the store: %d", s.Waiting))
	}
	if s.AwaitsSweep {
		found = append(found, Finding{Severity: Advice, Detail: "the cluster was restored or recovered, so objects in " + s.URL + " that it does not know wait for an operator to delete them",
			Remedy: "Once you are sure that you will not go back to a newer state, run `ecsctl cluster sweep`. It counts them and asks first."})
	}
	return or(found, "a test object was written to %s, read and deleted", s.URL)
}

func storeRemedy(url string) string {
	if strings.HasPrefix(url, "file:") {
		return "Check that the directory is mounted on the control nodes and has free space, that the user ecs may write to it, " +
			"and that ecs-control.service names it in ReadWritePaths (docs/operate/object-store.md)."
	}
	return "Check that the bucket exists, that the control nodes reach it, and that their credentials may create, read, list and delete objects (docs/operate/object-store.md). " +
		"For a cluster of `ecsctl dep create`, run that command again to repair the bucket and its permissions."
}
