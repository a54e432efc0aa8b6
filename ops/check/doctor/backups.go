package doctor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"ecs/proto/api"
)

// These are the sections of the runbooks that a control node's warnings about backups name.
const (
	backupRunbook     = "A backup is overdue"
	lostBackupRunbook = "A backup is missing or damaged"
)

// CheckBackups has a cluster compare its backups with the object store; see api.Client.CheckBackups. If that is not
// possible, it returns the backups in the cluster's status, which may be nil. After a failure their Unchecked says why.
func CheckBackups(ctx context.Context, client *api.Client, status *api.Cluster, verify bool) *api.Backups {
	if status.Backups == nil || len(status.Backups.Stored) == 0 {
		return status.Backups
	}
	recorded := *status.Backups
	if status.Leader == "" {
		recorded.Unchecked = "the cluster has no leader"
		return &recorded
	}
	checked, err := client.CheckBackups(ctx, verify)
	if err == nil {
		return checked
	}
	if !errors.Is(err, &api.Problem{Code: api.CodeNotAllowed}) { // release 1.4.0 has only its records
		recorded.Unchecked = err.Error()
	}
	return &recorded
}

// backups judges whether the cluster could be restored. It calls the backups good only if the newest one was just read.
func backups(b *api.Backups) []Finding {
	if b == nil {
		return nil
	}
	var found []Finding
	switch {
	case b.Problem != "":
		const detail = "a backup is overdue: %s; %s"
		found = append(found, fault(seeRunbook(backupRunbook), detail, b.Problem, DescribeBackups(b)))
	case b.Off != "":
		found = append(found, backupsAreOff(b))
	case b.Unchecked != "" && len(b.Stored) > 0:
		found = append(found, fault(seeRunbook(storeRunbook), "%s", DescribeBackups(b)))
	case b.Missing > 0:
		found = append(found, warn(seeRunbook(lostBackupRunbook), "%s", DescribeBackups(b)))
	case len(b.Stored) == 0:
		const detail = "backups are on, but the object store has none yet"
		found = append(found, warn("Run `ecsctl cluster backup now`.", detail))
	case !b.Verified:
		const remedy = "Backups get checksums once the upgrade from release 1.4.0 is finalized " +
			"(ops/runbooks/upgrade.md). Until then, run `ecsctl cluster backup test`."
		const detail = "the newest backup was not verified with a checksum; %s"
		found = append(found, warn(remedy, detail, DescribeBackups(b)))
	}
	if len(b.Stored) > 0 && b.Stored[0].LacksResults {
		const detail = "the newest backup, %s, lacks results that were deleted or have expired, because the object " +
			"store was full; the rest of it can be restored"
		const remedy = "Once the store has space, run `ecsctl cluster backup now`."
		found = append(found, warn(remedy, detail, b.Stored[0].ID))
	}
	for _, id := range b.BatchesWithoutRecords {
		const detail = "the object store lacks records of batch %s, so neither the cluster nor its backups " +
			"have all its results"
		found = append(found, fault(seeRunbook(lostBackupRunbook), detail, id))
	}
	if len(found) > 0 {
		return found
	}
	return well("%s; %s has its checksum", DescribeBackups(b), b.Stored[0].ID)
}

func backupsAreOff(b *api.Backups) Finding {
	const recently = 48 * time.Hour // ecs-backup.timer runs once a day
	const remedy = "See ops/runbooks/backup.md. " +
		"Without a backup, API keys, images and paused sandboxes are lost with the control nodes."
	f := warn(remedy, "%s", DescribeBackups(b))
	if time.Since(b.LastFile) < recently {
		f.Severity = Advice
	}
	return f
}

func seeRunbook(section string) string { return fmt.Sprintf("See %q in the runbooks.", section) }

// DescribeBackups says in one line how old the last backup is. It returns "" for nil.
func DescribeBackups(b *api.Backups) string {
	if b == nil {
		return ""
	}
	age := func(t time.Time) api.Duration { return api.Duration(max(0, time.Since(t)).Round(time.Second)) }
	var parts []string
	if len(b.Stored) > 0 && b.Unchecked != "" {
		const text = "the last one was made %s ago, but it is unknown whether the object store still has it: %s"
		parts = append(parts, fmt.Sprintf(text, age(b.Stored[0].Time), b.Unchecked))
	} else if len(b.Stored) > 0 {
		parts = append(parts, fmt.Sprintf("the last one is %s old, and the object store has %d", age(b.Stored[0].Time), len(b.Stored)))
	}
	if !b.LastFile.IsZero() {
		parts = append(parts, fmt.Sprintf("the last one to a file is %s old", age(b.LastFile)))
	}
	if len(parts) == 0 {
		parts = append(parts, "there is none")
	}
	if b.Missing > 0 {
		parts = append(parts, fmt.Sprint("missing or damaged: ", b.Missing))
	}
	if b.HeldBytes > 0 {
		parts = append(parts, api.Size(b.HeldBytes).Rounded()+" of deleted layers stay for them")
	}
	if b.Off != "" {
		parts = append(parts, b.Off)
	}
	return strings.Join(parts, "; ")
}
