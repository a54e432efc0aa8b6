package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ecs/proto/api"
)

const (
	// expiryNotice is how long before its expiry a key is reported.
	expiryNotice = 14 * 24 * time.Hour
	// recentUse is how long after its last use a key counts as needed. It covers monthly jobs.
	recentUse = 35 * 24 * time.Hour
	// mostNamed is how many keys or schedules one finding names.
	mostNamed = 10

	extendKey = "Extend the key with `ecsctl keys update KEY --expires DURATION`."
)

// keyExpiries warns before an expiry stops something. Without the role admin it sees only the keys of schedules.
func keyExpiries(ctx context.Context, client *api.Client, now time.Time) []Finding {
	schedules, err := allSchedules(ctx, client)
	if err != nil && !errors.Is(err, &api.Problem{Code: api.CodeNotFound}) { // releases before 1.4.0 have none
		return []Finding{warn("Run this command again.", "the schedules can't be listed: %v", err)}
	}
	found := expiringSchedules(schedules, now)
	keys, err := client.Keys(ctx)
	if errors.Is(err, &api.Problem{Code: api.CodeForbidden}) {
		return or(found, "no schedule's key expires within 14 days; only an admin can check the other keys")
	}
	if err != nil {
		return append(found, warn("Run this command again.", "the keys can't be listed: %v", err))
	}
	keys = slices.DeleteFunc(keys, func(k api.Key) bool { return !k.RevokedAt.IsZero() })
	found = slices.Concat(found, expiringAdmins(keys, now), expiringKeys(keys, now), tooLongLived(ctx, client, keys, now))
	return or(found, "no long-lived key that is in use expires within 14 days")
}

func allSchedules(ctx context.Context, client *api.Client) (all []api.Schedule, _ error) {
	for o := (api.ScheduleListOptions{Owner: "*", Limit: api.MaxList}); ; {
		page, err := client.Schedules(ctx, o)
		if err != nil {
			return nil, err
		}
		if all, o.Cursor = append(all, page.Schedules...), page.Next; page.Next == "" {
			return all, nil
		}
	}
}

func expiresSoon(at, now time.Time) bool { return !at.IsZero() && at.Sub(now) < expiryNotice }

func expiringSchedules(all []api.Schedule, now time.Time) []Finding {
	var names []string
	for _, s := range all {
		if !s.Paused && expiresSoon(s.KeyExpiresAt, now) {
			key := cmp.Or(s.KeyName, s.SubmittedBy, s.Owner)
			names = append(names, fmt.Sprintf("%s (key %s, %s)", s.Name, key, expiryText(s.KeyExpiresAt, now)))
		}
	}
	const remedy = extendKey + " A team-mate can also run `ecsctl schedules adopt NAME`."
	return warnAbout(names, remedy, "schedules stop when their keys expire")
}

// expiringAdmins warns if no admin key outlives the notice, because nobody could extend keys then.
func expiringAdmins(keys []api.Key, now time.Time) []Finding {
	var names []string
	for _, k := range keys {
		if k.Role != api.RoleAdmin || k.Issuer != "" {
			continue
		}
		if !expiresSoon(k.ExpiresAt, now) {
			return nil
		}
		names = append(names, describeKey(k, now))
	}
	const remedy = extendKey + " After the last one has expired, root on a control node must run `ecsctl cluster admin-key`."
	return warnAbout(names, remedy, "all admin keys expire")
}

// expiringKeys leaves out the keys that were created for a shorter time than the notice, whose end is no surprise.
func expiringKeys(keys []api.Key, now time.Time) []Finding {
	var names []string
	for _, k := range keys {
		used, _ := time.Parse(time.DateOnly, k.LastUsed) // it is zero for a key that was never used
		isNeeded := now.Sub(used) < recentUse && k.ExpiresAt.Sub(k.CreatedAt) > expiryNotice
		if isNeeded && expiresSoon(k.ExpiresAt, now) {
			names = append(names, describeKey(k, now))
		}
	}
	return warnAbout(names, extendKey+" Revoke a key that is no longer needed.", "keys that were used recently expire")
}

// tooLongLived finds the keys that are older than the setting max_key_life, which does not shorten them.
func tooLongLived(ctx context.Context, client *api.Client, keys []api.Key, now time.Time) []Finding {
	settings, err := client.Settings(ctx)
	if err != nil {
		return nil // releases before 1.3.0 have no settings, and the earlier checks report a cluster that fails
	}
	var most time.Duration
	for _, s := range settings.Settings {
		if s.Name == "max_key_life" {
			most, _ = api.ParseDuration(s.Value) // the cluster has checked it
		}
	}
	var names []string
	for _, k := range keys {
		// max_key_life limits the age of secrets, and an access rule has no secret.
		isAccessRule := k.Issuer != ""
		// The hour allows for a clock that is behind the cluster's.
		if most > 0 && !isAccessRule && (k.ExpiresAt.IsZero() || k.ExpiresAt.Sub(now) > most+time.Hour) {
			names = append(names, describeKey(k, now))
		}
	}
	const remedy = "Shorten each with `ecsctl keys update KEY --expires DURATION`."
	return warnAbout(names, remedy, "keys outlive the setting max_key_life")
}

func describeKey(k api.Key, now time.Time) string {
	return fmt.Sprintf("%s (%s)", cmp.Or(k.Name, k.ID), expiryText(k.ExpiresAt, now))
}

func expiryText(at, now time.Time) string {
	const layout = "2006-01-02 15:04 UTC"
	switch {
	case at.IsZero():
		return "never expires"
	case at.After(now):
		return "expires " + at.UTC().Format(layout)
	}
	return "expired " + at.UTC().Format(layout)
}

// warnAbout returns one warning that lists names, or none if there are no names.
func warnAbout(names []string, remedy, what string) []Finding {
	if len(names) == 0 {
		return nil
	}
	list := strings.Join(names[:min(len(names), mostNamed)], ", ")
	if more := len(names) - mostNamed; more > 0 {
		list += fmt.Sprintf(", and %d more", more)
	}
	return []Finding{warn(remedy, "%s: %s", what, list)}
}
