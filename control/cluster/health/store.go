package health

import (
	"fmt"

	"ecs/proto/api"
)

const checkStore = "object store"

// checkObjectStore returns the check of the object store and a warning if it fails, or nothing if the
// cluster has none. The node stays ready, because results are then kept on the agents.
func (r *Reporter) checkObjectStore() (checks []api.Check, warnings []string) {
	if !r.cfg.Objects.Enabled() {
		return nil, nil
	}
	c := api.Check{Name: checkStore, OK: true, Detail: "1 result waits on its agent"}
	if waiting := r.cfg.Copier.Waiting(); waiting != 1 {
		c.Detail = fmt.Sprintf("%d results wait on their agents", waiting)
	}
	if err := r.cfg.Monitor.Problem(); err != nil {
		// The health check port needs no API key, so the warning must not reveal the store's address.
		warnings = []string{fmt.Sprintf("control node %s cannot use the object store, and %s (runbook: The object store fails)", r.cfg.Name, c.Detail)}
		c.OK, c.Detail = false, err.Error()
	}
	if left := r.cfg.Monitor.NearlyFull(); left != "" {
		warnings = append(warnings, "the object store is nearly full: "+left+" (runbook: The object store is full)")
	}
	return []api.Check{c}, warnings
}

func (r *Reporter) measureObjectStore(set func(name string, value float64, labels ...string)) {
	if r.cfg.Objects.Enabled() {
		set("ecs_object_store_up", number(r.cfg.Monitor.Problem() == nil))
		set("ecs_results_not_stored", float64(r.cfg.Copier.Waiting()))
	}
	space := r.cfg.Monitor.Space()
	if space.Bytes > 0 {
		set("ecs_object_store_size_bytes", float64(space.Bytes))
		set("ecs_object_store_free_bytes", float64(space.FreeBytes))
	}
	if space.Inodes > 0 {
		set("ecs_object_store_size_inodes", float64(space.Inodes))
		set("ecs_object_store_free_inodes", float64(space.FreeInodes))
	}
}

// backupWarnings returns what an operator must know about the backups.
func backupWarnings(b *api.Backups) (warnings []string) {
	if b.Problem != "" {
		warnings = append(warnings, "a backup is overdue: "+b.Problem+" (runbook: A backup is overdue)")
	}
	const runbook = " (runbook: A backup is missing or damaged)"
	if b.Missing > 0 {
		const text = "backups that are missing or damaged in the object store: "
		warnings = append(warnings, fmt.Sprint(text, b.Missing, runbook))
	}
	for _, id := range b.BatchesWithoutRecords {
		warnings = append(warnings, "the object store lacks records of batch "+id+", which the backups need"+runbook)
	}
	return warnings
}

func (r *Reporter) measureBackups(set func(name string, value float64, labels ...string)) {
	backups := r.cfg.Backups()
	last := max(r.backedUp.Load(), backups.LastFile.Unix())
	if len(backups.Stored) > 0 {
		last = max(last, backups.Stored[0].Time.Unix())
	}
	set("ecs_backup_timestamp_seconds", float64(last))
	set("ecs_backup_overdue", number(backups.Problem != ""))
	set("ecs_backups_missing", float64(backups.Missing))
	set("ecs_batches_without_records", float64(len(backups.BatchesWithoutRecords)))
}
