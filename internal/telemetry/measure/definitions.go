package measure

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

// Kind is the type of a metric in Prometheus.
type Kind string

// The kinds of metrics.
const (
	Counter   Kind = "counter"
	Gauge     Kind = "gauge"
	Histogram Kind = "histogram"
)

// The programs that have metrics.
const (
	Control = "ecs-control"
	Agent   = "ecs-agent"
)

// Definition describes a metric.
type Definition struct {
	Name    string // as Prometheus shows it
	Kind    Kind
	Help    string
	Labels  []string
	Program string // Control or Agent; empty: both

	// key is the name in go-metrics, without the service; empty: the value comes from a
	// Source.
	key     string
	scale   float64 // factor from the value in go-metrics; 0: 1
	buckets []float64
}

// Observed reports whether the value comes from a Source.
func (d Definition) Observed() bool { return d.key == "" }

// fromMS converts milliseconds, in which go-metrics measures time, to Prometheus's seconds.
const fromMS = 0.001

// The bounds of the histograms. An engine needs tenths of a second for a container, and a
// pull minutes.
var (
	quick = prometheus.ExponentialBuckets(0.0005, 2, 14) // 0.5 ms to 4 s
	usual = prometheus.ExponentialBuckets(0.005, 2, 14)  // 5 ms to 41 s
	slow  = prometheus.ExponentialBuckets(0.1, 2, 14)    // 0.1 s to 14 min
	sizes = prometheus.ExponentialBuckets(256, 4, 9)     // 256 B to 16 MiB
	few   = prometheus.ExponentialBuckets(1, 2, 11)      // 1 to 1024
)

// Definitions returns all metrics of ECS by name. docs/reference/metrics.md has the same table.
func Definitions() []Definition {
	all := slices.Concat(apiMetrics(), clusterMetrics(), logMetrics(), agentMetrics(), engineMetrics(), nodeMetrics())
	slices.SortFunc(all, func(a, b Definition) int {
		if a.Name < b.Name {
			return -1
		}
		return 1
	})
	return all
}

func apiMetrics() []Definition {
	return []Definition{
		{Name: "ecs_http_requests_total", Kind: Counter, Program: Control, Labels: []string{"route", "method", "status"}, key: "http.requests",
			Help: "Completed requests to the HTTP API. Requests to a task's web server have the route `port`, and the status `relayed` if they were admitted."},
		{Name: "ecs_http_request_duration_seconds", Kind: Histogram, Program: Control, Labels: []string{"route"}, key: "http.duration_ms", scale: fromMS, buckets: usual,
			Help: "Time to respond to a request, including the time that it waits for its task."},
		{Name: "ecs_tasks_answered_total", Kind: Counter, Program: Control, Labels: []string{"outcome"}, key: "tasks.answered",
			Help: "Finished tasks that were returned to a waiting caller, by outcome."},
		{Name: "ecs_task_overhead_seconds", Kind: Histogram, Program: Control, key: "tasks.overhead_ms", scale: fromMS, buckets: usual,
			Help: "Time from the submission of a task to the response with its result, without the run time of its program."},
	}
}

// clusterMetrics are values of the replicated state, which every control node has, and of
// gossip.
func clusterMetrics() []Definition {
	return []Definition{
		{Name: "ecs_leader_known", Kind: Gauge, Program: Control, Help: "1 if this control node knows the leader, otherwise 0. Without a leader no task is accepted."},
		{Name: "ecs_leader", Kind: Gauge, Program: Control, Help: "1 on the control node that leads, 0 on the others."},
		{Name: "ecs_voters", Kind: Gauge, Program: Control, Help: "Control nodes that vote. More than half of them must run."},
		{Name: "ecs_tasks", Kind: Gauge, Program: Control, Labels: []string{"state"}, Help: "Stored tasks: waiting, backing_off (wait for a retry), paused, on_nodes or finished."},
		{Name: "ecs_queue_age_seconds", Kind: Gauge, Program: Control, Help: "How long the first task in the queue has been waiting for a node; 0 if none waits."},
		{Name: "ecs_object_store_up", Kind: Gauge, Program: Control, Help: "1 if this node could write, read and delete its last test object. Absent without an object store."},
		{Name: "ecs_object_store_free_bytes", Kind: Gauge, Program: Control,
			Help: "Free space on the file system of an object store in a directory."},
		{Name: "ecs_object_store_size_bytes", Kind: Gauge, Program: Control, Help: "Size of that file system."},
		{Name: "ecs_object_store_free_inodes", Kind: Gauge, Program: Control,
			Help: "Free inodes on that file system, if it limits them."},
		{Name: "ecs_object_store_size_inodes", Kind: Gauge, Program: Control, Help: "All inodes of that file system."},
		{Name: "ecs_results_not_stored", Kind: Gauge, Program: Control, Help: "Results that are only on an agent, and wait to be copied to the object store."},
		{Name: "ecs_records_deleted_early", Kind: Gauge, Program: Control,
			Help: "Results that were deleted before their retention ended, yesterday and today (UTC). Their callers had got them, or they were of older runs of schedules."},
		{Name: "ecs_result_room_used_ratio", Kind: Gauge, Program: Control, Labels: []string{"pool"},
			Help: "The used part of the room for results that must stay: of `tasks`, `unread` waiting calls, `batches` and `items`. At 1, the owners who hold most are refused."},
		{Name: "ecs_setting_problems", Kind: Gauge, Program: Control, Help: "Settings in which the control nodes differ, and control nodes that cannot apply one."},
		{Name: "ecs_sandboxes_unsaved", Kind: Gauge, Program: Control, Help: "Running sandboxes whose last periodic save has failed. Their field `save_error` says why."},
		{Name: "ecs_schedules_needing_attention", Kind: Gauge, Program: Control, Labels: []string{"reason"},
			Help: "Schedules that are not paused, and are `failed`, `stopped` or `overdue`."},
		{Name: "ecs_schedules_paused", Kind: Gauge, Program: Control, Help: "Schedules that are paused."},
		{Name: "ecs_webhooks_waiting", Kind: Gauge, Program: Control, Help: "Calls of webhooks that their receivers have not accepted yet."},
		{Name: "ecs_webhook_calls_total", Kind: Counter, Program: Control, Labels: []string{"result"}, key: "webhook.calls",
			Help: "Calls of webhooks that this control node has made while it led: delivered, failed (will be retried) or given_up."},
		{Name: "ecs_agents", Kind: Gauge, Program: Control, Labels: []string{"status"}, Help: "Agents by status: `ready`, `unfit` (unhealthy, so it can't run tasks), `draining` or `lost`."},
		{Name: "ecs_agents_missing", Kind: Gauge, Program: Control, Help: "How many more agents would empty the queue."},
		{Name: "ecs_gpus", Kind: Gauge, Program: Control, Labels: []string{"state"},
			Help: "GPUs of the agents that are not lost: `reserved` or `free`."},
		{Name: "ecs_datasets_withdrawn", Kind: Gauge, Program: Control,
			Help: "Data sets that their agents cannot read. Each counts once for each such agent."},
		{Name: "ecs_pool_machines", Kind: Gauge, Program: Control, Labels: []string{"pool"},
			Help: "Machines of a pool, including those that start or leave."},
		{Name: "ecs_pool_machines_starting", Kind: Gauge, Program: Control, Labels: []string{"pool"},
			Help: "Machines of a pool that have not joined yet."},
		{Name: "ecs_pool_machines_min", Kind: Gauge, Program: Control, Labels: []string{"pool"}, Help: "The minimum of a pool."},
		{Name: "ecs_pool_machines_max", Kind: Gauge, Program: Control, Labels: []string{"pool"}, Help: "The maximum of a pool."},
		{Name: "ecs_pool_machines_lacking", Kind: Gauge, Program: Control, Labels: []string{"pool"},
			Help: "Machines that waiting tasks need and no pool can add, by the first pool that fits the tasks."},
		{Name: "ecs_pool_obstacle", Kind: Gauge, Program: Control, Labels: []string{"pool", "obstacle"},
			Help: "1 while a pool does not grow: `maximum`, `stockout`, `quota`, `failed_start` or `error`. Otherwise it is absent."},
		{Name: "ecs_members", Kind: Gauge, Program: Control, Labels: []string{"role", "version"}, Help: "Nodes that gossip shows, by role and version. Several versions mean an unfinished upgrade."},
		{Name: "ecs_agent_set_aside", Kind: Gauge, Program: Control, Labels: []string{"agent", "cause"}, Help: "Kinds of tasks for which an agent is set aside, by the outcome of the failed start."},
		{Name: "ecs_leader_duty_failures_total", Kind: Counter, Program: Control, key: "leader.duty_failures", Labels: []string{"duty"}, Help: "Times that one of the leader's loops has failed and started again."},
		{Name: "ecs_tasks_placed_total", Kind: Counter, Program: Control, key: "scheduler.placed", Help: "Attempts that this control node has assigned to agents while it led."},
		{Name: "ecs_agents_lost_total", Kind: Counter, Program: Control, key: "dispatch.verdicts", Help: "Agents that this control node has declared lost while it led."},
		{Name: "ecs_damaged_data", Kind: Gauge, Program: Control, Help: "1 from when this control node finds its data damaged until an operator deletes the damaged files."},
		{Name: "ecs_comparison_timestamp_seconds", Kind: Gauge, Program: Control, Help: "When the states of the control nodes were last compared, in Unix time. It is absent until this node has learned of a comparison."},
		{Name: "ecs_comparison_nodes", Kind: Gauge, Program: Control, Labels: []string{"result"}, Help: "Control nodes by their result in the last comparison: equal, different, undecided or skipped."},
		{Name: "ecs_backup_timestamp_seconds", Kind: Gauge, Program: Control, Help: "When the cluster was last backed up into its object store or to a file, in Unix time; 0: never."},
		{Name: "ecs_backup_overdue", Kind: Gauge, Program: Control,
			Help: "1 if the first backup into the object store has failed, a later one is more than 15 min late, " +
				"or the newest one is missing or damaged."},
		{Name: "ecs_backups_missing", Kind: Gauge, Program: Control,
			Help: "Backups that are missing or damaged in the object store. " +
				"They count until they expire or an admin removes them."},
		{Name: "ecs_batches_without_records", Kind: Gauge, Program: Control,
			Help: "Batches of whose records this node has found some missing in the object store."},
	}
}

func logMetrics() []Definition {
	return []Definition{
		{Name: "ecs_commit_duration_seconds", Kind: Histogram, Program: Control, key: "replica.commit", scale: fromMS, buckets: quick,
			Help: "Time until a majority has stored a log entry."},
		{Name: "ecs_log_write_duration_seconds", Kind: Histogram, Program: Control, key: "replica.log.write", scale: fromMS, buckets: quick,
			Help: "Time to write log entries to this control node's disk."},
		{Name: "ecs_log_probe_duration_seconds", Kind: Histogram, Program: Control, key: "replica.disk.probe", scale: fromMS, buckets: quick,
			Help: "Time of a small test write to this control node's disk."},
		{Name: "ecs_log_entry_commands", Kind: Histogram, Program: Control, key: "replica.batch.commands", buckets: few, Help: "Changes that shared one log entry."},
		{Name: "ecs_log_entry_size_bytes", Kind: Histogram, Program: Control, key: "replica.batch.bytes", buckets: sizes, Help: "Size of a log entry."},
		{Name: "ecs_report_duration_seconds", Kind: Histogram, Program: Control, key: "dispatch.report_ms", scale: fromMS, buckets: quick,
			Help: "Time from receiving a result from an agent until it is stored."},
	}
}

func agentMetrics() []Definition {
	return []Definition{
		{Name: "ecs_agent_attempts", Kind: Gauge, Program: Agent, key: "agent.attempts_running", Help: "Attempts on this node that have not ended."},
		{Name: "ecs_agent_attempts_ended_total", Kind: Counter, Program: Agent, Labels: []string{"outcome"}, key: "agent.attempts_ended",
			Help: "Attempts that ended, by outcome; abandoned: without a report."},
		{Name: "ecs_agent_removals_waiting", Kind: Gauge, Program: Agent, key: "agent.removals_pending", Help: "Ended attempts whose container is not removed yet."},
		{Name: "ecs_agent_results_waiting", Kind: Gauge, Program: Agent, key: "agent.results_unreported", Help: "Results that the leader has not confirmed yet."},
		{Name: "ecs_agent_leases_ended_total", Kind: Counter, Program: Agent, key: "agent.leases_lapsed", Help: "Attempts that were ended because this node had no contact with the leader."},
		{Name: "ecs_agent_uploads_failed_total", Kind: Counter, Program: Agent, key: "agent.uploads_failed", Help: "Streams and tars of files whose upload to the object store was given up."},
		{Name: "ecs_agent_shortages_total", Kind: Counter, Program: Agent, key: "agent.shortages", Labels: []string{"resource"}, Help: "Times that a task lost processes because its node ran short of `memory`, `pids`, `terminals` or `disk`, or because a sandbox exceeded its disk limit."},
		{Name: "ecs_agent_hosts_refused_total", Kind: Counter, Program: Agent, Labels: []string{"reason"}, key: "agent.hosts_refused",
			Help: "Lookups and connections that tasks with an allowlist were refused, by reason."},
		{Name: "ecs_agent_kill_failures_total", Kind: Counter, Program: Agent, key: "agent.kill_failures", Help: "Failed attempts to end a container."},
		{Name: "ecs_agent_removal_failures_total", Kind: Counter, Program: Agent, key: "agent.remove_failures", Help: "Failed removals of containers; they are retried."},
		{Name: "ecs_agent_containers_swept_total", Kind: Counter, Program: Agent, key: "agent.containers_swept", Help: "Removed containers that belonged to no attempt."},
		{Name: "ecs_agent_sessions_total", Kind: Counter, Program: Agent, key: "agent.sessions", Help: "Sessions with a leader that began."},
		{Name: "ecs_agent_registrations_total", Kind: Counter, Program: Agent, key: "agent.registrations", Help: "Sessions that began with a new registration."},
		{Name: "ecs_agent_contact_age_seconds", Kind: Gauge, Program: Agent, key: "agent.contact_age_ms", scale: fromMS, Help: "Time since the last response from the leader."},
		{Name: "ecs_agent_unfit", Kind: Gauge, Program: Agent, key: "agent.unfit", Help: "1 while this node can't run tasks; /readyz has the reason."},
	}
}

func engineMetrics() []Definition {
	return []Definition{
		{Name: "ecs_engine_call_duration_seconds", Kind: Histogram, Program: Agent, Labels: []string{"call"}, key: "docker.call_ms", scale: fromMS, buckets: usual,
			Help: "Time that Docker Engine takes for a call."},
		{Name: "ecs_engine_call_errors_total", Kind: Counter, Program: Agent, Labels: []string{"call"}, key: "docker.call_errors", Help: "Failed calls to Docker Engine."},
		{Name: "ecs_engine_containers_left_total", Kind: Counter, Program: Agent, key: "docker.leaked", Help: "Containers that could not be removed."},
		{Name: "ecs_image_pull_duration_seconds", Kind: Histogram, Program: Agent, key: "images.pull_ms", scale: fromMS, buckets: slow, Help: "Time to pull an image."},
		{Name: "ecs_image_pull_errors_total", Kind: Counter, Program: Agent, key: "images.pull_errors", Help: "Failed pulls of images."},
		{Name: "ecs_image_check_duration_seconds", Kind: Histogram, Program: Agent, key: "images.check_ms", scale: fromMS, buckets: usual,
			Help: "Time that a registry takes to say whether a caller may use an image."},
		{Name: "ecs_image_check_errors_total", Kind: Counter, Program: Agent, key: "images.check_errors", Help: "Such checks that failed or were refused."},
		{Name: "ecs_image_check_reused_total", Kind: Counter, Program: Agent, key: "images.stale", Help: "Uses of an earlier permission because the registry did not respond."},
		{Name: "ecs_warm_containers", Kind: Gauge, Program: Agent, key: "warm.parked", Help: "Warm containers that wait for a task."},
		{Name: "ecs_warm_requests_total", Kind: Counter, Program: Agent, Labels: []string{"result"}, key: "warm.taken",
			Help: "Attempts that could use a warm container: hit, or the reason why there was none."},
		{Name: "ecs_warm_start_duration_seconds", Kind: Histogram, Program: Agent, key: "warm.park_ms", scale: fromMS, buckets: usual, Help: "Time to start a warm container."},
		{Name: "ecs_warm_start_failures_total", Kind: Counter, Program: Agent, key: "warm.park_failures", Help: "Failed starts of warm containers."},
	}
}

// nodeMetrics are those of each node.
func nodeMetrics() []Definition {
	return []Definition{
		{Name: "ecs_certificate_expiry_timestamp_seconds", Kind: Gauge, Labels: []string{"certificate"},
			Help: "When a certificate of this node expires, in Unix time: node, public for the one that callers see, or ports for that of --port-cert."},
		{Name: "ecs_disk_free_bytes", Kind: Gauge, Labels: []string{"path"}, Help: "Free space on each file system that this node needs: that of its data, and those of an agent's engine."},
		{Name: "ecs_disk_size_bytes", Kind: Gauge, Labels: []string{"path"}, Help: "Size of those file systems."},
		{Name: "ecs_disk_free_inodes", Kind: Gauge, Labels: []string{"path"}, Help: "Free inodes on those file systems that limit them."},
		{Name: "ecs_disk_size_inodes", Kind: Gauge, Labels: []string{"path"}, Help: "All inodes of those file systems."},
		{Name: "ecs_build_info", Kind: Gauge, Labels: []string{"version"}, Help: "Always 1; the label is the version of this node."},
		{Name: "ecs_gossip_conflicts_total", Kind: Counter, key: "gossip.conflict", Help: "Other nodes that gossip with the id of this one."},
		{Name: "ecs_signalfx_dropped_datapoints_total", Kind: Counter, key: "signalfx.dropped_datapoints",
			Help: "Datapoints that SignalFx did not get, because it was out of reach for too long or refused them."},
	}
}
