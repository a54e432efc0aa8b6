# Alerts for Prometheus. Add this file to rule_files, and scrape --metrics-addr of all
# control nodes and agents. If one Prometheus watches several clusters, give their targets a
# label `cluster`. severity page: wake somebody; ticket: within a working day.
# `runbook` is a page of this repository.
groups:
  - name: ecs
    rules:
      - alert: ECSNoLeader
        # The second part: all control nodes are down, so nobody exports the metric. A cluster
        # that was removed on purpose needs a silence for a day.
        expr: >-
          max by (cluster) (ecs_leader_known) == 0
          or max by (cluster) (last_over_time(ecs_leader_known[1d])) unless max by (cluster) (ecs_leader_known)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: No control node knows a leader. No task is accepted.
          runbook: ops/runbooks/README.md#no-leader
      - alert: ECSControlNodeDown
        expr: max by (cluster) (ecs_voters) - count by (cluster) (ecs_leader_known == 1) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: '{{ $value }} of the voting control nodes do not run or have no contact with the leader. Without a majority no task is accepted.'
          runbook: ops/runbooks/README.md#a-control-node-is-gone
      - alert: ECSNoAgents
        expr: max by (cluster) (ecs_agents{status="ready"}) == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: No agent takes tasks.
          runbook: ops/runbooks/README.md#an-agent-takes-no-tasks
      - alert: ECSRequestsFail
        expr: sum by (cluster) (rate(ecs_http_requests_total{route!="port",status=~"5.."}[5m])) / sum by (cluster) (rate(ecs_http_requests_total{route!="port"}[5m])) > 0.05
        for: 5m
        labels: {severity: page}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the requests fail with a server error.'
          runbook: ops/runbooks/follow-one-request.md
      - alert: ECSTasksWait
        expr: max by (cluster) (ecs_queue_age_seconds) > 60
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: The first task in the queue has been waiting for {{ $value | humanizeDuration }}.
          runbook: ops/runbooks/README.md#tasks-wait
      - alert: ECSAgentLost
        expr: max by (cluster) (ecs_agents{status="lost"}) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value }} agents are lost.'
          runbook: ops/runbooks/README.md#an-agent-is-lost
      - alert: ECSAgentUnfit
        expr: max by (cluster) (ecs_agents{status="unfit"}) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value }} agents run but take no tasks.'
          runbook: ops/runbooks/README.md#an-agent-takes-no-tasks
      - alert: ECSAgentSetAside
        expr: max by (cluster, agent, cause) (ecs_agent_set_aside) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'Tasks that other agents can start end as {{ $labels.cause }} on {{ $labels.agent }}.'
          runbook: ops/runbooks/README.md#an-agent-is-set-aside
      - alert: ECSPoolCannotGrow
        expr: max by (cluster, pool, obstacle) (ecs_pool_obstacle{obstacle=~"quota|failed_start|error"}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: 'The pool {{ $labels.pool }} gets no new machines ({{ $labels.obstacle }}).'
          runbook: ops/runbooks/README.md#tasks-wait
      - alert: ECSCertificateExpires
        expr: ecs_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }} and was not renewed.
          runbook: ops/runbooks/keys-and-certificates.md
      - alert: ECSDiskNearlyFull
        expr: ecs_disk_free_bytes / ecs_disk_size_bytes < 0.1 or ecs_disk_free_inodes / ecs_disk_size_inodes < 0.1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the bytes or inodes of {{ $labels.path }} on {{ $labels.instance }} are free. A control node that can not write stops.'
          runbook: ops/runbooks/README.md#a-disk-is-full
      - alert: ECSReplicasDiffer
        expr: max by (cluster) (ecs_comparison_nodes{result=~"different|undecided"}) > 0
        labels: {severity: page}
        annotations:
          summary: The control nodes did not have the same state when they were last compared.
          runbook: ops/runbooks/README.md#the-data-of-a-control-node-is-damaged
      - alert: ECSDamagedData
        expr: ecs_damaged_data == 1
        labels: {severity: ticket}
        annotations:
          summary: The data of control node {{ $labels.instance }} was damaged. Its disk or its memory may be failing.
          runbook: ops/runbooks/README.md#the-data-of-a-control-node-is-damaged
      - alert: ECSObjectStoreFails
        expr: min by (cluster) (ecs_object_store_up) == 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: A control node cannot use the object store. Stored results cannot be read, and new ones stay on their agents.
          runbook: ops/runbooks/README.md#the-object-store-fails
      - alert: ECSRoomForResultsRunsOut
        expr: max by (cluster, pool) (ecs_result_room_used_ratio) > 0.8
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the room for results in the pool {{ $labels.pool }} is used. When it is full, the owners who hold most are refused.'
          runbook: ops/runbooks/README.md#the-room-for-results-runs-out
      - alert: ECSObjectStoreNearlyFull
        expr: >-
          min by (cluster) (ecs_object_store_free_bytes / ecs_object_store_size_bytes) < 0.1
          or min by (cluster) (ecs_object_store_free_inodes / ecs_object_store_size_inodes) < 0.1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the bytes or inodes of the object store are free. Pauses and backups fail when it is full.'
          runbook: ops/runbooks/README.md#the-object-store-is-full
      - alert: ECSResultsNotStored
        expr: min by (cluster) (ecs_results_not_stored) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value }} results are only on their agents, and would be lost with them.'
          runbook: ops/runbooks/README.md#the-object-store-fails
      - alert: ECSUploadsFail
        expr: increase(ecs_agent_uploads_failed_total[10m]) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: Agent {{ $labels.instance }} cannot upload results to the object store.
          runbook: ops/runbooks/README.md#the-object-store-fails
      - alert: ECSSlowCommits
        expr: histogram_quantile(0.99, sum by (cluster, le) (rate(ecs_commit_duration_seconds_bucket[10m]))) > 0.25
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: The slowest 1% of changes take more than {{ $value | humanizeDuration }} to be stored by a majority of the control nodes.
          runbook: ops/runbooks/README.md#tasks-are-slow
      - alert: ECSNoBackup
        expr: max by (cluster) (max_over_time(ecs_backup_timestamp_seconds[3d])) < time() - 2 * 86400
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: There was no backup for two days.
          runbook: ops/runbooks/backup.md#back-up-the-cluster
      - alert: ECSBackupOverdue
        expr: min by (cluster) (ecs_backup_overdue) == 1
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: The cluster cannot write its backups into the object store.
          runbook: ops/runbooks/backup.md#a-backup-is-overdue
      - alert: ECSBackupLost
        # It stays on after the cluster has replaced the backup, until an admin has removed the lost one.
        expr: max by (cluster) (ecs_backups_missing + ecs_batches_without_records) > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: Backups, or records that they need, are missing or damaged in the object store.
          runbook: ops/runbooks/backup.md#a-backup-is-missing-or-damaged
      - alert: ECSScheduleNeedsAttention
        expr: min by (cluster, reason) (ecs_schedules_needing_attention) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: 'Schedules that need attention ({{ $labels.reason }}): {{ $value }}.'
          runbook: ops/runbooks/README.md#a-schedule-needs-attention
      - alert: ECSMixedVersions
        expr: count by (cluster) (count by (cluster, version) (ecs_members)) > 1
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: The nodes run {{ $value }} versions. An upgrade was not finished.
          runbook: ops/runbooks/upgrade.md
