# For `promtool test rules`: for each alert series that fire it, and healthy ones that don't.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: ECSNoLeader fires
    interval: 1m
    input_series:
      - {series: "ecs_leader_known{instance='a'}", values: "0x10"}
      - {series: "ecs_leader_known{instance='b'}", values: "0x10"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSNoLeader',alertstate='firing'}) or vector(0)
        eval_time: 10m
        exp_samples: [{value: 1}]
  - name: ECSNoLeader fires when all control nodes are down
    interval: 1m
    input_series:
      - {series: "ecs_leader_known{instance='a'}", values: "1x10 stale"}
      - {series: "ecs_leader_known{instance='b'}", values: "1x10 stale"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSNoLeader',alertstate='firing'}) or vector(0)
        eval_time: 10m
        exp_samples: [{value: 0}]
      - expr: count(ALERTS{alertname='ECSNoLeader',alertstate='firing'}) or vector(0)
        eval_time: 60m
        exp_samples: [{value: 1}]
  - name: ECSNoLeader healthy
    interval: 1m
    input_series:
      - {series: "ecs_leader_known{instance='a'}", values: "0x10"}
      - {series: "ecs_leader_known{instance='b'}", values: "1x10"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSNoLeader',alertstate='firing'}) or vector(0)
        eval_time: 10m
        exp_samples: [{value: 0}]
  - name: ECSControlNodeDown fires
    interval: 1m
    input_series:
      - {series: "ecs_voters", values: "3x20"}
      - {series: "ecs_leader_known{instance='a'}", values: "1x20"}
      - {series: "ecs_leader_known{instance='b'}", values: "1x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSControlNodeDown',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 1}]
  - name: ECSControlNodeDown healthy
    interval: 1m
    input_series:
      - {series: "ecs_voters", values: "3x20"}
      - {series: "ecs_leader_known{instance='a'}", values: "1x20"}
      - {series: "ecs_leader_known{instance='b'}", values: "1x20"}
      - {series: "ecs_leader_known{instance='c'}", values: "1x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSControlNodeDown',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 0}]
  - name: ECSNoAgents fires
    interval: 1m
    input_series:
      - {series: "ecs_agents{status='ready'}", values: "0x10"}
      - {series: "ecs_agents{status='lost'}", values: "3x10"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSNoAgents',alertstate='firing'}) or vector(0)
        eval_time: 10m
        exp_samples: [{value: 1}]
  - name: ECSNoAgents healthy
    interval: 1m
    input_series:
      - {series: "ecs_agents{status='ready'}", values: "1x10"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSNoAgents',alertstate='firing'}) or vector(0)
        eval_time: 10m
        exp_samples: [{value: 0}]
  - name: ECSRequestsFail fires
    interval: 1m
    input_series:
      - {series: "ecs_http_requests_total{status='200'}", values: "0+90x20"}
      - {series: "ecs_http_requests_total{status='503'}", values: "0+10x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSRequestsFail',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 1}]
  - name: ECSRequestsFail healthy
    interval: 1m
    input_series:
      - {series: "ecs_http_requests_total{status='200'}", values: "0+99x20"}
      - {series: "ecs_http_requests_total{status='503'}", values: "0+1x20"}
      - {series: "ecs_http_requests_total{status='404'}", values: "0+50x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSRequestsFail',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 0}]
  - name: ECSTasksWait fires
    interval: 1m
    input_series:
      - {series: "ecs_queue_age_seconds", values: "61+60x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSTasksWait',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 1}]
  - name: ECSTasksWait healthy
    interval: 1m
    input_series:
      - {series: "ecs_queue_age_seconds", values: "0 30 59 2 0 90 10 0 0 30 5 0 0 0 0 0 0 0 0 0 0"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSTasksWait',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 0}]
  - name: ECSAgentLost fires
    interval: 1m
    input_series:
      - {series: "ecs_agents{status='lost'}", values: "1x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSAgentLost',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 1}]
  - name: ECSAgentLost healthy
    interval: 1m
    input_series:
      - {series: "ecs_agents{status='lost'}", values: "1 1 1 0x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSAgentLost',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 0}]
  - name: ECSAgentUnfit fires
    interval: 1m
    input_series:
      - {series: "ecs_agents{status='unfit'}", values: "2x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSAgentUnfit',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 1}]
  - name: ECSAgentUnfit healthy
    interval: 1m
    input_series:
      - {series: "ecs_agents{status='unfit'}", values: "0x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSAgentUnfit',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 0}]
  - name: ECSCertificateExpires fires
    interval: 1m
    input_series:
      - {series: "ecs_certificate_expiry_timestamp_seconds{certificate='node',instance='a'}", values: "518400x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSCertificateExpires',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 1}]
  - name: ECSCertificateExpires healthy
    interval: 1m
    input_series:
      - {series: "ecs_certificate_expiry_timestamp_seconds{certificate='node',instance='a'}", values: "1728000x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSCertificateExpires',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 0}]
  - name: ECSPoolCannotGrow fires
    interval: 1m
    input_series:
      - {series: "ecs_pool_obstacle{pool='large',obstacle='quota'}", values: "1x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSPoolCannotGrow',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 1}]
  - name: ECSPoolCannotGrow healthy
    interval: 1m
    input_series:
      - {series: "ecs_pool_obstacle{pool='large',obstacle='maximum'}", values: "1x20"}
      - {series: "ecs_pool_obstacle{pool='spot',obstacle='stockout'}", values: "1x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSPoolCannotGrow',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 0}]
  - name: ECSAgentSetAside fires
    interval: 1m
    input_series:
      - {series: "ecs_agent_set_aside{agent='a1',cause='image_unavailable'}", values: "1x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSAgentSetAside',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 1}]
  - name: ECSAgentSetAside healthy
    interval: 1m
    input_series:
      - {series: "ecs_agent_set_aside{agent='a1',cause='image_unavailable'}", values: "_x17 1x3"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSAgentSetAside',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 0}]
  - name: ECSDiskNearlyFull fires for inodes
    interval: 1m
    input_series:
      - {series: "ecs_disk_free_inodes{instance='a',path='/var/lib/docker'}", values: "5x20"}
      - {series: "ecs_disk_size_inodes{instance='a',path='/var/lib/docker'}", values: "100x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSDiskNearlyFull',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 1}]
  - name: ECSDiskNearlyFull fires
    interval: 1m
    input_series:
      - {series: "ecs_disk_free_bytes{instance='a'}", values: "5e9x20"}
      - {series: "ecs_disk_size_bytes{instance='a'}", values: "1e11x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSDiskNearlyFull',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 1}]
  - name: ECSDiskNearlyFull healthy
    interval: 1m
    input_series:
      - {series: "ecs_disk_free_bytes{instance='a'}", values: "5e10x20"}
      - {series: "ecs_disk_size_bytes{instance='a'}", values: "1e11x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSDiskNearlyFull',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 0}]
  - name: ECSRoomForResultsRunsOut fires
    interval: 1m
    input_series:
      - {series: "ecs_result_room_used_ratio{instance='a',pool='tasks'}", values: "0.9x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSRoomForResultsRunsOut',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 1}]
  - name: ECSRoomForResultsRunsOut healthy
    interval: 1m
    input_series:
      - {series: "ecs_result_room_used_ratio{instance='a',pool='tasks'}", values: "0.5x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSRoomForResultsRunsOut',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 0}]
  - name: ECSObjectStoreFails fires
    interval: 1m
    input_series:
      - {series: "ecs_object_store_up{instance='a'}", values: "0x30"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSObjectStoreFails',alertstate='firing'}) or vector(0)
        eval_time: 30m
        exp_samples: [{value: 1}]
  - name: ECSObjectStoreFails healthy
    interval: 1m
    input_series:
      - {series: "ecs_object_store_up{instance='a'}", values: "1x10 0x2 1x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSObjectStoreFails',alertstate='firing'}) or vector(0)
        eval_time: 30m
        exp_samples: [{value: 0}]
  - name: ECSResultsNotStored fires
    interval: 1m
    input_series:
      - {series: "ecs_results_not_stored{instance='a'}", values: "3x30"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSResultsNotStored',alertstate='firing'}) or vector(0)
        eval_time: 30m
        exp_samples: [{value: 1}]
  - name: ECSResultsNotStored healthy
    interval: 1m
    input_series:
      - {series: "ecs_results_not_stored{instance='a'}", values: "0x20 5x3 0x10"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSResultsNotStored',alertstate='firing'}) or vector(0)
        eval_time: 30m
        exp_samples: [{value: 0}]
  - name: ECSUploadsFail fires
    interval: 1m
    input_series:
      - {series: "ecs_agent_uploads_failed_total{instance='a'}", values: "0+1x30"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSUploadsFail',alertstate='firing'}) or vector(0)
        eval_time: 30m
        exp_samples: [{value: 1}]
  - name: ECSUploadsFail healthy
    interval: 1m
    input_series:
      - {series: "ecs_agent_uploads_failed_total{instance='a'}", values: "0x10 1x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSUploadsFail',alertstate='firing'}) or vector(0)
        eval_time: 30m
        exp_samples: [{value: 0}]
  - name: ECSSlowCommits fires
    interval: 1m
    input_series:
      - {series: "ecs_commit_duration_seconds_bucket{le='0.256'}", values: "0+50x30"}
      - {series: "ecs_commit_duration_seconds_bucket{le='0.512'}", values: "0+100x30"}
      - {series: "ecs_commit_duration_seconds_bucket{le='+Inf'}", values: "0+100x30"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSSlowCommits',alertstate='firing'}) or vector(0)
        eval_time: 30m
        exp_samples: [{value: 1}]
  - name: ECSSlowCommits healthy
    interval: 1m
    input_series:
      - {series: "ecs_commit_duration_seconds_bucket{le='0.016'}", values: "0+100x30"}
      - {series: "ecs_commit_duration_seconds_bucket{le='0.512'}", values: "0+100x30"}
      - {series: "ecs_commit_duration_seconds_bucket{le='+Inf'}", values: "0+100x30"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSSlowCommits',alertstate='firing'}) or vector(0)
        eval_time: 30m
        exp_samples: [{value: 0}]
  - name: ECSReplicasDiffer fires
    interval: 1m
    input_series:
      - {series: "ecs_comparison_nodes{result='equal'}", values: "2x10"}
      - {series: "ecs_comparison_nodes{result='different'}", values: "1x10"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSReplicasDiffer',alertstate='firing'}) or vector(0)
        eval_time: 5m
        exp_samples: [{value: 1}]
  - name: ECSReplicasDiffer healthy
    interval: 1m
    input_series:
      - {series: "ecs_comparison_nodes{result='equal'}", values: "2x10"}
      - {series: "ecs_comparison_nodes{result='skipped'}", values: "1x10"}
      - {series: "ecs_comparison_nodes{result='different'}", values: "0x10"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSReplicasDiffer',alertstate='firing'}) or vector(0)
        eval_time: 5m
        exp_samples: [{value: 0}]
  - name: ECSDamagedData fires
    interval: 1m
    input_series:
      - {series: "ecs_damaged_data", values: "0 0 1x10"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSDamagedData',alertstate='firing'}) or vector(0)
        eval_time: 5m
        exp_samples: [{value: 1}]
  - name: ECSDamagedData healthy
    interval: 1m
    input_series:
      - {series: "ecs_damaged_data", values: "0x10"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSDamagedData',alertstate='firing'}) or vector(0)
        eval_time: 5m
        exp_samples: [{value: 0}]
  - name: ECSNoBackup fires
    interval: 1h
    input_series:
      - {series: "ecs_backup_timestamp_seconds{instance='a'}", values: "0x100"}
      - {series: "ecs_backup_timestamp_seconds{instance='b'}", values: "3600x100"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSNoBackup',alertstate='firing'}) or vector(0)
        eval_time: 96h
        exp_samples: [{value: 1}]
  - name: ECSNoBackup healthy
    interval: 1h
    input_series:
      - {series: "ecs_backup_timestamp_seconds{instance='a'}", values: "0x100"}
      - {series: "ecs_backup_timestamp_seconds{instance='b'}", values: "0 0 3600x20 86400x30 172800x50"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSNoBackup',alertstate='firing'}) or vector(0)
        eval_time: 96h
        exp_samples: [{value: 0}]
  - name: ECSBackupOverdue fires
    interval: 1m
    input_series:
      - {series: "ecs_backup_overdue{instance='a'}", values: "1x60"}
      - {series: "ecs_backup_overdue{instance='b'}", values: "1x60"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSBackupOverdue',alertstate='firing'}) or vector(0)
        eval_time: 40m
        exp_samples: [{value: 1}]
  - name: ECSBackupOverdue healthy
    interval: 1m
    input_series:
      - {series: "ecs_backup_overdue{instance='a'}", values: "1x60"}
      - {series: "ecs_backup_overdue{instance='b'}", values: "0x60"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSBackupOverdue',alertstate='firing'}) or vector(0)
        eval_time: 40m
        exp_samples: [{value: 0}]
  - name: ECSBackupLost fires
    interval: 1m
    input_series:
      - {series: "ecs_backups_missing{instance='a'}", values: "1x20"}
      - {series: "ecs_batches_without_records{instance='a'}", values: "0x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSBackupLost',alertstate='firing'}) or vector(0)
        eval_time: 10m
        exp_samples: [{value: 1}]
  - name: ECSBackupLost healthy
    interval: 1m
    input_series:
      - {series: "ecs_backups_missing{instance='a'}", values: "0x20"}
      - {series: "ecs_batches_without_records{instance='a'}", values: "0x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSBackupLost',alertstate='firing'}) or vector(0)
        eval_time: 10m
        exp_samples: [{value: 0}]
  - name: ECSObjectStoreNearlyFull fires
    interval: 1m
    input_series:
      - {series: "ecs_object_store_free_bytes{instance='a'}", values: "50x20"}
      - {series: "ecs_object_store_size_bytes{instance='a'}", values: "100x20"}
      - {series: "ecs_object_store_free_inodes{instance='a'}", values: "9x20"}
      - {series: "ecs_object_store_size_inodes{instance='a'}", values: "100x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSObjectStoreNearlyFull',alertstate='firing'}) or vector(0)
        eval_time: 10m
        exp_samples: [{value: 1}]
  - name: ECSObjectStoreNearlyFull healthy
    interval: 1m
    input_series:
      - {series: "ecs_object_store_free_bytes{instance='a'}", values: "50x20"}
      - {series: "ecs_object_store_size_bytes{instance='a'}", values: "100x20"}
      - {series: "ecs_object_store_free_inodes{instance='a'}", values: "11x20"}
      - {series: "ecs_object_store_size_inodes{instance='a'}", values: "100x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSObjectStoreNearlyFull',alertstate='firing'}) or vector(0)
        eval_time: 10m
        exp_samples: [{value: 0}]
  - name: ECSMixedVersions fires
    interval: 1m
    input_series:
      - {series: "ecs_members{role='agent',version='1.0'}", values: "2x2000"}
      - {series: "ecs_members{role='control',version='1.1'}", values: "3x2000"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSMixedVersions',alertstate='firing'}) or vector(0)
        eval_time: 30h
        exp_samples: [{value: 1}]
  - name: ECSMixedVersions healthy
    interval: 1m
    input_series:
      - {series: "ecs_members{role='agent',version='1.1'}", values: "2x2000"}
      - {series: "ecs_members{role='control',version='1.1'}", values: "3x2000"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSMixedVersions',alertstate='firing'}) or vector(0)
        eval_time: 30h
        exp_samples: [{value: 0}]
  - name: ECSScheduleNeedsAttention fires
    interval: 1m
    input_series:
      - {series: "ecs_schedules_needing_attention{instance='a',reason='stopped'}", values: "2x20"}
      - {series: "ecs_schedules_needing_attention{instance='b',reason='stopped'}", values: "2x20"}
      - {series: "ecs_schedules_needing_attention{instance='a',reason='failed'}", values: "0x20"}
    alert_rule_test:
      - alertname: ECSScheduleNeedsAttention
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, reason: stopped}
            exp_annotations:
              summary: 'Schedules that need attention (stopped): 2.'
              runbook: ops/runbooks/README.md#a-schedule-needs-attention
  # One node lags behind, a run was late for some minutes, and a schedule is paused.
  - name: ECSScheduleNeedsAttention healthy
    interval: 1m
    input_series:
      - {series: "ecs_schedules_needing_attention{instance='a',reason='failed'}", values: "1x20"}
      - {series: "ecs_schedules_needing_attention{instance='b',reason='failed'}", values: "0x20"}
      - {series: "ecs_schedules_needing_attention{instance='a',reason='overdue'}", values: "0x10 1x9"}
      - {series: "ecs_schedules_paused{instance='a'}", values: "1x20"}
    promql_expr_test:
      - expr: count(ALERTS{alertname='ECSScheduleNeedsAttention',alertstate='firing'}) or vector(0)
        eval_time: 20m
        exp_samples: [{value: 0}]
