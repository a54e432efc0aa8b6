package state

import (
	"cmp"
	"fmt"

	"ecs/internal/task"
	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
)

// The log version is the version of the state machine. The proposer of a command stamps the
// log version on it, and Apply behaves as that version did, so that an old log entry always has
// the same effect. Every change of behaviour gets a new number; version.Log describes them.
// Each constant here is the first log version that has a feature. Those of a task's fields are in task.Fields.
const (
	logVersionBackOffLost   = 1
	logVersionFailedQuota   = 2
	logVersionStopReason    = 3
	logVersionMultiUseToken = 3
	logVersionFreeMoves     = 4
	logVersionBackupRole    = 4
	logVersionPids          = 5
	logVersionMoreResults   = 5
	logVersionGrace         = 5
	logVersionTeams         = 5
	logVersionCeilings      = 7
	logVersionFairQueue     = 8
	logVersionArgsDropped   = 9
	logVersionUndrainClears = 10
	logVersionMissedTime    = 10
	logVersionLostPrograms  = 10
	logVersionFailedResume  = 10
	logVersionHistory       = 10
	logVersionEarlierOutput = 10
)

// LogVersionSealedInput is the first log version in which the standard input and the files of a task
// are among its encrypted secrets. Nodes of earlier versions would not find them there.
const LogVersionSealedInput = 5

// LogVersionLabels is the first log version with constraints, reserved nodes and SetNode.Description.
const LogVersionLabels = 6

// LogVersionBatches is the first log version with batches.
const LogVersionBatches = 7

// LogVersionExec is the first log version with MoveDeadline.
const LogVersionExec = 7

// LogVersionObjectStore is the first log version in which results and files can be in an object store.
const LogVersionObjectStore = 7

// LogVersionSettings is the first log version with ChangeSettings and NoteLocalSettings.
const LogVersionSettings = 8

// LogVersionUsage is the first log version that counts usage, and has a ceiling on stored bytes.
const LogVersionUsage = 8

// LogVersionStopKey is the first log version with RevokeKey.Stop.
const LogVersionStopKey = 8

// LogVersionCopies is the first log version with Snapshot.CopyOf and NoteStore.
const LogVersionCopies = 8

// LogVersionCapacity is the first log version in which SetNode.Description changes a node's capacity.
const LogVersionCapacity = 8

// LogVersionReservations is the first log version in which a task can reserve less memory and fewer process ids than its limits.
const LogVersionReservations = 8

// LogVersionWholeBatches is the first log version in which the results of a batch can move to the object store, and in which a
// batch can have a rate, a rule for halting, and files for each item.
const LogVersionWholeBatches = 8

// LogVersionImages is the first log version with stored images, and with logins for registries.
const LogVersionImages = 8

// LogVersionHosts is the first log version with lists of hosts, for tasks and as a ceiling.
const LogVersionHosts = 8

// LogVersionOwnPrewarms is the first log version in which several owners can have prewarm requests for one name.
const LogVersionOwnPrewarms = 9

// LogVersionBackups is the first log version with records of backups, for which deleted objects stay in the store.
const LogVersionBackups = 9

// LogVersionUse is the first log version with PostponePause and task.Task.DeadlineSpan.
const LogVersionUse = 9

// LogVersionZstd is the first log version with Blob.TarBytes and Blob.Changes.
const LogVersionZstd = 9

// LogVersionRunningSaves is the first log version with NoteSaved.At, NoteSaved.Running, NoteSaveError and task.Rollback.
const LogVersionRunningSaves = 9

// LogVersionCallers is the first log version with ResumeSandbox.Ticket, WithdrawResume and KeepLastSave, and in which
// the reasons of results and rollbacks name failed saves.
const LogVersionCallers = 10

// logVersionBusySaves is the first log version with NoteSaved.Busy and task.Rollback.FilesKept.
const logVersionBusySaves = 11

// logVersionDatasetReasons is the first log version in which the reason of an expired task names its data set.
const logVersionDatasetReasons = 11

// LogVersionBatchUpdates is the first log version with UpdateBatch and task.Hold.
const LogVersionBatchUpdates = 10

// LogVersionReturnedItems is the first log version with ReleaseItems and task.ReturnedReason.
const LogVersionReturnedItems = 11

// LogVersionItemSecrets is the first log version in which an item can have secret variables of its own.
const LogVersionItemSecrets = 9

// LogVersionPortLinks is the first log version with RevokePortLinks.
const LogVersionPortLinks = 9

// LogVersionSecrets is the first log version with stored secrets, and with rules that add headers.
const LogVersionSecrets = 9

// LogVersionSchedules is the first log version with schedules, and with batches that have a name, columns or no items.
const LogVersionSchedules = 9

// LogVersionPassOn is the first log version with Finish.PassOn, and with nodes that are set aside.
const LogVersionPassOn = 9

// LogVersionDiskCeiling is the first log version with a ceiling on what a task writes.
const LogVersionDiskCeiling = 9

// LogVersionOutages is the first log version with task.Attempt.SourceFailed and Expire.Outage.
const LogVersionOutages = 10

// LogVersionFullStore is the first log version with Backup.Checksum and Backup.ResultsReleased.
const LogVersionFullStore = 10

// LogVersionHoles is the first log version with Blob.Holes and Blob.NeedsHoles.
const LogVersionHoles = 10

// LogVersionKeyLifetimes is the first log version with RotateKey, ExpireKeys, NoteKeyUse and AdoptSchedule, with the
// role read, and with access.Key.Stopped, access.Token.Proof and Backups.Pending.
const LogVersionKeyLifetimes = 10

// LogVersionCatchUps is the first log version with Batch.CatchUpAt, Batch.MissedAt, Run.Fixed, Timing.LateLast and
// SettleRun.RewindTo, and in which the newest runs of schedules are the last batches to be displaced.
const LogVersionCatchUps = 10

// LogVersionReadBack is the first log version with Batch.Pattern, and with the cron expressions of
// crontab.NeedsNewParser.
const LogVersionReadBack = 10

// LogVersionIsolation is the first log version with a ceiling on isolation.
const LogVersionIsolation = 10

// LogVersionPools is the first log version with SetPools.
const LogVersionPools = 10

// LogVersionIdentity is the first log version with RotateSigningKey and with a ceiling on audiences.
const LogVersionIdentity = 10

// LogVersionAccessRules is the first log version with PutAccessRule, SetBlock and access.Token.SessionUntil.
const LogVersionAccessRules = 10

// LogVersionGPUs is the first log version with GPUs in a node's capacity, and with a ceiling on them.
const LogVersionGPUs = 10

// LogVersionDefaultPauses is the first log version with task.Spec.PauseByDefault and Blob.Unasked.
const LogVersionDefaultPauses = 11

// LogVersionOOMKills is the first log version with task.Spec.AllowOOMKills.
const LogVersionOOMKills = 11

// LogVersionPromises is the first log version with NoteRead, task.Spec.Awaited and task.Spec.RetentionAsked, and in which
// a new batch displaces no other.
const LogVersionPromises = 11

// LogVersionEndedAccess is the first log version with StopBatch.Waiting and Prewarm.SubmittedBy, and in which all
// control nodes know access tokens that end with a login.
const LogVersionEndedAccess = 11

// LogVersionImagePins is the first log version with PinImage.
const LogVersionImagePins = 11

// LogVersionOneRetry is the first log version with StoreBatch.After, and in which a batch has one retry at a time.
const LogVersionOneRetry = 11

// LogVersionCleanUps is the first log version with CleanUp and NotePauseAsked.
const LogVersionCleanUps = 11

// LogVersionOwnSchedules is the first log version with Timing.Replace and Batch.Unscheduled.
const LogVersionOwnSchedules = 11

// LogVersionTimeZones is the first log version with Batch.TimeZone.
const LogVersionTimeZones = 11

// UseLogVersion switches the cluster to a newer log version, which can't be undone. The proposer
// has checked that every control node supports it. A version that is not newer changes nothing.
type UseLogVersion struct {
	LogVersion uint32
	Version    string // of the proposing control node, for people
}

func (cmd UseLogVersion) apply(c *change) Outcome {
	if cmd.LogVersion <= c.inUse.logVersion {
		return Outcome{Existed: true}
	}
	c.inUse = logVersionInUse{logVersion: cmd.LogVersion, version: cmd.Version}
	return Outcome{}
}

// logVersionInUse is the log version that the cluster was last switched to.
type logVersionInUse struct {
	logVersion uint32 // 0: never switched
	version    string // the release of ECS that made the switch
}

// LogVersion is the log version in use. New commands are stamped with it, and snapshots and
// messages contain only the fields that it defines.
func (sn *Snapshot) LogVersion() uint32 { return version.KnownLog(sn.inUse.logVersion) }

// LogVersionRelease is the release of ECS that switched the cluster to its log version, for
// use in messages. It is empty if the cluster was never switched.
func (sn *Snapshot) LogVersionRelease() string { return sn.inUse.version }

// FitTask refuses or clears the fields of a new task that the log version in use does not have. A control
// node of an earlier release would drop them, and its state would then differ from that of the others.
func (sn *Snapshot) FitTask(t *task.Task) error {
	for _, f := range task.Fields {
		if sn.LogVersion() < f.Since && f.Used(t) {
			if f.Clear == nil {
				return ErrLogVersionPending(f.Name)
			}
			f.Clear(t)
		}
	}
	return nil
}

// Stamp marks a command with the log version in use, and clears the fields that this version
// does not have. The command that switches to a newer log version gets the new number, so
// that a node that does not support it refuses the command.
func Stamp(m *ecsv1.Command, inUse uint32) {
	m.Rules = max(inUse, m.GetUseRules().GetRules())
	if r := m.GetFinish().GetResult(); r != nil && inUse < logVersionMoreResults {
		dropNewer(r)
	}
	if r := m.GetFinish().GetResult(); r != nil && inUse < LogVersionObjectStore {
		dropStored(r)
	}
	if r := m.GetFinish().GetResult(); r != nil && inUse < LogVersionHosts {
		r.RefusedHosts = nil
	}
	if r := m.GetFinish().GetResult(); r != nil && inUse < LogVersionPassOn {
		r.Blame = ""
	}
	if r := m.GetFinish().GetResult(); r != nil && inUse < logVersionArgsDropped {
		r.ArgsDropped = false
	}
	if saved := m.GetNoteSaved(); saved != nil && inUse < LogVersionRunningSaves {
		saved.At = 0
	}
	if saved := m.GetNoteSaved(); saved != nil && inUse < logVersionBusySaves {
		saved.Busy = false
	}
	if timing := m.GetStoreBatch().GetBegin().GetTiming(); timing != nil && inUse < LogVersionOwnSchedules {
		timing.Replace = false
	}
	if resume := m.GetResumeSandbox(); resume != nil && inUse < LogVersionCallers {
		resume.Ticket = 0
	}
	if stop := m.GetStop(); stop != nil && inUse < logVersionGrace {
		stop.Grace = 0
	}
	if stop := m.GetStop(); stop != nil && inUse < logVersionMissedTime {
		stop.Missed = false
	}
	if t := m.GetSubmit().GetTask(); t != nil && inUse < logVersionCeilings {
		t.Repository = ""
	}
	if forget := m.GetForget(); forget != nil && inUse < LogVersionUsage {
		forget.Early = false
	}
	if backup := m.GetAdvanceBackup(); backup != nil && inUse < LogVersionFullStore {
		backup.Checksum = ""
	}
	if stop := m.GetStopBatch(); stop != nil && inUse < LogVersionEndedAccess {
		stop.Waiting = false
	}
	if prewarm := m.GetWish(); prewarm != nil && inUse < LogVersionEndedAccess {
		prewarm.SubmittedBy = ""
	}
	if expire := m.GetExpire(); expire != nil && inUse < LogVersionOutages {
		expire.Outage = ""
	}
	if note := m.GetNoteStoredOutput(); note != nil && inUse < logVersionEarlierOutput {
		note.Attempt = 0
	}
	if token := m.GetPutToken().GetToken(); token != nil && inUse < LogVersionKeyLifetimes {
		token.Proof = nil
	}
	node := cmp.Or(m.GetRegister().GetNode(), m.GetSetNode().GetDescription())
	if node != nil && inUse < LogVersionGPUs {
		node.Gpus = 0
	}
}

// dropNewer removes from a result the fields that log version 5 introduced.
func dropNewer(r *ecsv1.Result) {
	r.ImageUser, r.Usage = "", nil
	if o := r.GetOutputs(); o != nil {
		o.LeftOut, o.LeftOutCount = nil, 0
	}
	r.StopExitCode, r.Exceeded = nil, ""
	for _, s := range []*ecsv1.Stream{r.GetStdout(), r.GetStderr()} {
		if s != nil {
			s.Tail = nil
		}
	}
}

// dropStored removes from a result the fields that refer to an object store.
func dropStored(r *ecsv1.Result) {
	r.NotStored = ""
	if o := r.GetOutputs(); o != nil {
		o.Stored = ""
	}
	for _, s := range []*ecsv1.Stream{r.GetStdout(), r.GetStderr()} {
		if s != nil {
			s.Stored = ""
		}
	}
}

// errTooOld is the error of a release that does not support the cluster's log version.
func errTooOld(logVersion uint32, by string) error {
	by = cmp.Or(by, "the version that the other control nodes run")
	return fmt.Errorf("the cluster uses one of the newer log versions (%d), and this version (%s) knows those up to %d: install %s or a later version on this node; "+
		"its data stays as it is", logVersion, version.String(), version.Log, by)
}

// ErrLogVersionPending refuses a feature that needs a newer log version than the one in use.
func ErrLogVersionPending(what string) error {
	return &task.Error{Code: task.CodeUpgrade, Message: what + " needs a log version that is not in use yet: finish the upgrade of all control nodes, " +
		"then run `ecsctl cluster upgrade finalize` or wait until that happens by itself"}
}
