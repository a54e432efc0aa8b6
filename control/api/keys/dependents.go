package keys

import (
	"slices"
	"time"

	"ecs/control/auth/revoked"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/proto/api"
)

// dependentsOf lists what depends on a key, whether or not it is revoked.
func dependentsOf(sn *state.Snapshot, k *access.Key, now time.Time) *api.KeyDependents {
	work := sn.WorkOf(k.ID)
	d := &api.KeyDependents{Keys: keysKnownTo(sn, k), Withheld: revoked.WorkOf(sn, k.ID),
		Work: api.StoppedWork{Tasks: work.Tasks, Batches: work.Batches, Webhooks: work.Deliveries}}
	for _, s := range schedulesOf(sn, k.Owner()) {
		if access.Covers(k.ID, s.Input.Template.Submitter()) {
			d.Schedules = append(d.Schedules, s.Name)
		}
	}
	for s := range sn.Secrets().Of(k.Owner()) {
		// A secret with hosts never enters a container, so only the key that has stored it knows its value.
		if k.Role.May(access.Run) && len(s.Hosts) == 0 || access.Covers(k.ID, s.UpdatedBy) {
			d.Secrets = append(d.Secrets, s.Name)
		}
	}
	for _, l := range sn.Images().Logins(k.Owner()) {
		if access.Covers(k.ID, l.CreatedBy) {
			d.Logins = append(d.Logins, l.Registry)
		}
	}
	for t := range sn.Tokens() {
		if access.Covers(k.ID, t.CreatedBy) && t.SpentAt.IsZero() && now.Before(t.ExpiresAt) {
			d.JoinTokens++
		}
	}
	if !hasTeamMate(sn, k, now) {
		d.Unreachable = ownedBy(sn, k.Owner())
	}
	return d
}

// keysKnownTo returns the keys whose secrets the holder of a key may have seen. It follows revoked keys too, because
// a thief could otherwise hide a key behind one, but does not list them.
func keysKnownTo(sn *state.Snapshot, holder *access.Key) (known []api.DependentKey) {
	madeBy := make(map[string][]*access.Key)
	for k := range sn.Keys() {
		// What a person has made also counts for the person's rule.
		for _, by := range []string{k.CreatedBy, k.RotatedByOther} {
			madeBy[withFoldedName(by)] = append(madeBy[withFoldedName(by)], k)
			madeBy[access.StoredKey(by)] = append(madeBy[access.StoredKey(by)], k)
		}
	}
	seen := map[string]bool{holder.ID: true}
	for queue := []string{holder.ID}; len(queue) > 0; queue = queue[1:] {
		for _, k := range madeBy[withFoldedName(queue[0])] {
			if seen[k.ID] {
				continue
			}
			seen[k.ID] = true
			queue = append(queue, k.ID)
			if k.Counts() {
				known = append(known, api.DependentKey{ID: k.ID, Name: k.Name, Role: string(k.Role), Team: k.Team})
			}
		}
	}
	return known
}

// withFoldedName returns a person's key in one spelling, because a block ignores case too. Other ids stay as they are.
func withFoldedName(id string) string {
	if _, _, isPerson := access.SplitPersonKey(id); isPerson {
		return access.FoldName(id)
	}
	return id
}

// hasTeamMate reports whether another valid key can use what a key owns.
func hasTeamMate(sn *state.Snapshot, k *access.Key, now time.Time) bool {
	for other := range sn.Keys() {
		if other.ID != k.ID && other.Owner() == k.Owner() && other.ValidAt(now) && other.Role.May(access.Run) {
			return true
		}
	}
	return false
}

// ownedBy lists what an owner keeps in the cluster, or returns nil if there is nothing.
func ownedBy(sn *state.Snapshot, owner string) *api.Unreachable {
	var u api.Unreachable
	for s := range sn.Secrets().Of(owner) {
		u.Secrets = append(u.Secrets, s.Name)
	}
	for image := range sn.Images().NamesFrom(owner, "") {
		if image.Owner != owner {
			break
		}
		u.Images = append(u.Images, image.Name)
	}
	for t := range sn.Unfinished() {
		if t.Owner == owner && t.Spec.Idle {
			u.Sandboxes = append(u.Sandboxes, string(t.ID))
		}
	}
	slices.Sort(u.Sandboxes)
	for _, s := range schedulesOf(sn, owner) {
		u.Schedules = append(u.Schedules, s.Name)
	}
	if len(u.Secrets)+len(u.Images)+len(u.Sandboxes)+len(u.Schedules) == 0 {
		return nil
	}
	return &u
}

func schedulesOf(sn *state.Snapshot, owner string) (all []*state.Schedule) {
	for s := range sn.Schedules().From(owner, "") {
		if s.Owner != owner {
			break
		}
		all = append(all, s)
	}
	return all
}
