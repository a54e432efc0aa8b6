package backups

import (
	"slices"
	"time"

	"ecs/control/state"
)

const (
	// keepNewest is how many of the newest backups are kept, and keepHours of how many hours the first one is.
	keepNewest, keepHours = 24, 24
	day                   = 24 * time.Hour
)

// expired returns those of the backups that the cluster's settings no longer keep.
func (c *Config) expired(all state.Backups) []state.Backup {
	return expired(all, c.Policy(), c.Store.AwaitsSweep(), time.Now())
}

// expired returns the backups that are no longer kept. While the cluster has a key, the usable ones are counted and not
// aged. So only a new backup ends an old one, and a store that fails for weeks does not. The newest one always stays.
func expired(all state.Backups, p Policy, awaitsSweep bool, now time.Time) (old []state.Backup) {
	var usable, missing []state.Backup
	newest, _ := all.Newest(state.BackupInStore)
	for _, b := range all.All {
		gone := false
		switch aged := now.Sub(b.At) > time.Duration(p.Days)*day; {
		case b.Kind == state.BackupsUnknown:
			gone = !awaitsSweep
		case b.Open():
			gone = now.Sub(b.At).Abs() > usuallyWithin
		case b.Kind == state.BackupInFile:
			gone = aged
		case aged && b != newest && (p.Key == "" || b.Missing && newest.To > b.To):
			gone = true
		case b.Missing:
			missing = append(missing, b)
		case b.Complete:
			usable = append(usable, b)
		}
		if gone {
			old = append(old, b)
		}
	}
	return slices.Concat(old, surplus(usable, p.Days), surplus(missing, p.Days))
}

// surplus returns the backups that are neither among the newest, nor the first of a recent hour or day. The hours keep many
// backups on request from pushing out the hourly ones.
func surplus(all []state.Backup, days int) []state.Backup {
	kept := slices.Concat(last(all, keepNewest), last(firstOfEach(all, time.Hour), keepHours), last(firstOfEach(all, day), days))
	return slices.DeleteFunc(all, func(b state.Backup) bool { return slices.Contains(kept, b) })
}

func firstOfEach(all []state.Backup, period time.Duration) []state.Backup {
	return slices.CompactFunc(slices.Clone(all), func(a, b state.Backup) bool { return a.At.Truncate(period).Equal(b.At.Truncate(period)) })
}

func last(all []state.Backup, n int) []state.Backup { return all[max(0, len(all)-n):] }
