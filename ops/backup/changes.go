package backup

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"ecs/control/state"
)

// maxListed is how many changes a list shows.
const maxListed = 50

// Changes is what other backups say about the time after a saved state, in lines for the operator.
type Changes struct {
	Kept []string // revocations, rotations and expiries
	Lost []string // what the operator has to redo
	// Unwritten is the part of Kept that an interrupted restore did not know when it wrote the state.
	Unwritten []string
	// KnownUntil is the time of the newest backup that was merged, or zero.
	KnownUntil time.Time
	LacksKey   bool     // a later backup was skipped only because it needs another private key
	Warnings   []string // about backups that were skipped; they may contain control characters
}

func (c *Changes) warn(format string, args ...any) {
	c.Warnings = append(c.Warnings, fmt.Sprintf(format, args...))
}

// DescribeChanges says from when the state is, and which later changes a restore keeps and loses.
func (c *Contents) DescribeChanges() (paragraphs []string) {
	if !c.Time.IsZero() {
		paragraphs = append(paragraphs, "the secrets and schedules are from "+TimeText(c.Time))
	}
	if known := slices.MaxFunc([]time.Time{c.Time, c.Changes.KnownUntil}, time.Time.Compare); !known.IsZero() {
		paragraphs = append(paragraphs, "the backups have the revocations and rotations until "+TimeText(known))
	}
	if len(c.Changes.Kept) > 0 {
		paragraphs = append(paragraphs, "these later changes are kept:"+listed(c.Changes.Kept))
	}
	if len(c.Changes.Lost) > 0 {
		paragraphs = append(paragraphs, "these later changes are lost, so redo them:"+listed(c.Changes.Lost))
	}
	if !c.IsForCopy { // Nobody trusts the key of a copy.
		paragraphs = append(paragraphs, c.describeSigningKey())
	}
	return paragraphs
}

// describeSigningKey says what the operator has to do about the key for the identity tokens of tasks.
func (c *Contents) describeSigningKey() string {
	if c.Restored().SigningKeys().Confirmed() {
		return "identity tokens keep the newest known signing key; if you have rotated it since, rotate it again"
	}
	return "identity tokens get a new signing key, because the old one may have been retired; " +
		"if Google or another service has a copy of the keys, upload `ecsctl identity keys` again"
}

// CheckComplete returns an error if the restored cluster may lack revocations that intact backups have.
func (c Changes) CheckComplete() error {
	if c.LacksKey {
		return errors.New("the revocations in the backups for another key are missing, so repeat them now")
	}
	if len(c.Unwritten) == 0 {
		return nil
	}
	return fmt.Errorf("an earlier run has written its state, and did not know of these changes, so redo them:%s",
		listed(c.Unwritten))
}

// TimeText formats a time for the operator of a restore.
func TimeText(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }

func listed(lines []string) string {
	text := "\n  " + strings.Join(lines[:min(len(lines), maxListed)], "\n  ")
	if len(lines) > maxListed {
		text += fmt.Sprintf("\n  and %d more", len(lines)-maxListed)
	}
	return text
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// lostChanges lists the keys, secrets, registry credentials, schedules and settings in which a later state differs.
func lostChanges(own, later *state.Snapshot) (lost []string) {
	for k := range later.Keys() {
		switch old := own.Key(k.ID); {
		case !k.Counts():
		case old == nil:
			lost = append(lost, fmt.Sprintf("API key %q (%s) was created", k.Name, k.ID))
		case old.Limits != k.Limits || !old.Ceilings.Equal(&k.Ceilings):
			lost = append(lost, fmt.Sprintf("API key %q (%s) got other quotas or permissions", k.Name, k.ID))
		}
	}
	before, after := own.Settings().Set, later.Settings().Set
	for _, name := range union(slices.Collect(maps.Keys(before)), slices.Collect(maps.Keys(after))) {
		if before[name].Value != after[name].Value {
			lost = append(lost, fmt.Sprintf("setting %q was changed", name))
		}
	}
	secrets := differences(own.Secrets().All(), later.Secrets().All(),
		func(s *state.Secret) string { return fmt.Sprintf("secret %q (owner %s)", s.Name, s.Owner) },
		func(a, b *state.Secret) bool { return bytes.Equal(a.Sealed, b.Sealed) })
	logins := differences(own.Images().AllLogins(), later.Images().AllLogins(),
		func(l *state.Login) string { return fmt.Sprintf("registry login %q (owner %s)", l.Registry, l.Owner) },
		func(a, b *state.Login) bool { return bytes.Equal(a.Sealed, b.Sealed) })
	schedules := differences(own.Schedules().All(), later.Schedules().All(),
		func(s *state.Schedule) string { return fmt.Sprintf("schedule %q (owner %s)", s.Name, s.Owner) },
		sameSchedule)
	return slices.Concat(lost, secrets, logins, schedules)
}

func sameSchedule(a, b *state.Schedule) bool {
	sameKey := a.Input.Template.Submitter() == b.Input.Template.Submitter()
	return a.Input.ID() == b.Input.ID() && a.Paused == b.Paused && sameKey
}

// differences describes what was added, changed and removed, in no order. name identifies an item.
func differences[T any](own, later iter.Seq[*T], name func(*T) string, same func(a, b *T) bool) (lines []string) {
	left := make(map[string]*T)
	for item := range own {
		left[name(item)] = item
	}
	for item := range later {
		if old := left[name(item)]; old == nil {
			lines = append(lines, name(item)+" was added")
		} else if !same(old, item) {
			lines = append(lines, name(item)+" was changed")
		}
		delete(left, name(item))
	}
	for removed := range left {
		lines = append(lines, removed+" was removed")
	}
	return lines
}
