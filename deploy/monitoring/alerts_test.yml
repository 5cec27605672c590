# Unit tests: promtool test rules alerts_test.yml
# Each test checks that its alert waits, then fires for the faulty instances only. Samples are a minute apart.
rule_files:
  - alerts.yml

tests:
  - name: a target that stays down, but not a restart or another service
    interval: 1m
    input_series:
      - {series: 'up{job="coppice", instance="a"}', values: '1 0x20'}
      - {series: 'up{job="coppice", instance="b"}', values: '1 1 1 1 1 0 1x20'}
      - {series: 'up{job="web", instance="c"}', values: '0x20'}
    alert_rule_test:
      - {alertname: CoppiceNodeDown, eval_time: 1m}
      - alertname: CoppiceNodeDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: a does not answer scrapes.
              description: Check its process, its host and the network.

  - name: a node that stays not ready
    interval: 1m
    input_series:
      - {series: 'coppice_ready{job="coppice", instance="a"}', values: '0x20'}
      - {series: 'coppice_ready{job="coppice", instance="b"}', values: '0x5 1x20'}
    alert_rule_test:
      - {alertname: CoppiceNodeNotReady, eval_time: 9m}
      - alertname: CoppiceNodeNotReady
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: a is not ready.
              description: Its /readyz?verbose gives the reason.

  - name: a certificate that stays due, but not one that is renewed in time
    interval: 1m
    input_series:
      - {series: 'coppice_certificate_renewal_due{job="coppice", instance="a", flag="--cert-file"}', values: '1x20'}
      - {series: 'coppice_certificate_renewal_due{job="coppice", instance="b", flag="--cert-file"}', values: '0x5 1 1 0x20'}
    alert_rule_test:
      - {alertname: CoppiceCertificateRenewalDue, eval_time: 4m}
      - alertname: CoppiceCertificateRenewalDue
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, flag: --cert-file, severity: warning}
            exp_annotations:
              summary: A certificate in --cert-file of a is due for renewal.
              description: The node's log and `coppicectl cluster` name it. Renew it, or remove a CA that is no longer used.

  - name: a certificate that is invalid by the node's clock or by ours, but not a spare CA
    interval: 1m
    input_series:
      - {series: 'coppice_certificate_invalid{job="coppice", instance="a", flag="--cert-file"}', values: '1x20'}
      - {series: 'coppice_certificate_expiry_timestamp_seconds{job="coppice", instance="b", flag="--cert-file"}', values: '60x20'}
      - {series: 'coppice_certificate_renewal_due{job="coppice", instance="b", flag="--cert-file"}', values: '0x20'}
      - {series: 'coppice_certificate_expiry_timestamp_seconds{job="coppice", instance="c", flag="--trusted-ca-file"}', values: '60x20'}
      - {series: 'coppice_certificate_renewal_due{job="coppice", instance="c", flag="--trusted-ca-file"}', values: '1x20'}
    alert_rule_test:
      - {alertname: CoppiceCertificateInvalid, eval_time: 0m}
      - alertname: CoppiceCertificateInvalid
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, flag: --cert-file, severity: critical}
            exp_annotations:
              summary: A certificate in --cert-file of a has expired or is not yet valid.
              description: Check the node's clock, and replace the file. A restart is not needed, and closes connections that still work.
          - exp_labels: {job: coppice, instance: b, flag: --cert-file, severity: critical}
            exp_annotations:
              summary: A certificate in --cert-file of b has expired or is not yet valid.
              description: Check the node's clock, and replace the file. A restart is not needed, and closes connections that still work.

  - name: server errors, but not clients' mistakes or other gRPC services
    interval: 1m
    input_series:
      - {series: 'coppice_build_info{job="coppice", instance="a", role="proxy"}', values: '1x400'}
      - {series: 'coppice_build_info{job="coppice", instance="b", role="proxy"}', values: '1x400'}
      - {series: 'grpc_server_handled_total{job="coppice", instance="a", grpc_type="unary", grpc_code="OK"}', values: '0+900x20'}
      - {series: 'grpc_server_handled_total{job="coppice", instance="a", grpc_type="unary", grpc_code="Unavailable"}', values: '0+100x20'}
      - {series: 'grpc_server_handled_total{job="coppice", instance="b", grpc_type="unary", grpc_code="OK"}', values: '0+100x20'}
      - {series: 'grpc_server_handled_total{job="coppice", instance="b", grpc_type="unary", grpc_code="NotFound"}', values: '0+900x20'}
      - {series: 'grpc_server_handled_total{job="coppice", instance="b", grpc_type="unary", grpc_code="Unavailable"}', values: '0+10x20'}
      - {series: 'grpc_server_handled_total{job="coppice", instance="c", grpc_type="unary", grpc_code="Unavailable"}', values: '0+100x20'}
    alert_rule_test:
      - {alertname: CoppiceRequestsFailing, eval_time: 4m}
      - alertname: CoppiceRequestsFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: critical}
            exp_annotations:
              summary: More than 5% of the calls to a fail.
              description: The grpc_code label of grpc_server_handled_total says how.

  - name: refusals by a rate limit are no failures, and hide none
    interval: 1m
    input_series:
      - {series: 'coppice_build_info{job="coppice", instance="limited", role="proxy"}', values: '1x400'}
      - {series: 'coppice_rate_limit_refused_total{job="coppice", instance="limited"}', values: '0+500x20'}
      - {series: 'grpc_server_handled_total{job="coppice", instance="limited", grpc_type="unary", grpc_code="OK"}', values: '0+500x20'}
      - {series: 'grpc_server_handled_total{job="coppice", instance="limited", grpc_type="unary", grpc_code="ResourceExhausted"}', values: '0+500x20'}
      - {series: 'grpc_server_handled_total{job="coppice", instance="limited", grpc_type="unary", grpc_code="Unavailable"}', values: '0+0x20'}
      - {series: 'coppice_build_info{job="coppice", instance="down", role="proxy"}', values: '1x400'}
      - {series: 'coppice_rate_limit_refused_total{job="coppice", instance="down"}', values: '0+500x20'}
      - {series: 'grpc_server_handled_total{job="coppice", instance="down", grpc_type="unary", grpc_code="OK"}', values: '0+500x20'}
      - {series: 'grpc_server_handled_total{job="coppice", instance="down", grpc_type="unary", grpc_code="ResourceExhausted"}', values: '0+500x20'}
      - {series: 'grpc_server_handled_total{job="coppice", instance="down", grpc_type="unary", grpc_code="Unavailable"}', values: '0+100x20'}
      - {series: 'coppice_build_info{job="coppice", instance="full", role="proxy"}', values: '1x400'}
      - {series: 'coppice_rate_limit_refused_total{job="coppice", instance="full"}', values: '0+0x20'}
      - {series: 'grpc_server_handled_total{job="coppice", instance="full", grpc_type="unary", grpc_code="OK"}', values: '0+500x20'}
      - {series: 'grpc_server_handled_total{job="coppice", instance="full", grpc_type="unary", grpc_code="ResourceExhausted"}', values: '0+500x20'}
      - {series: 'grpc_server_handled_total{job="coppice", instance="full", grpc_type="unary", grpc_code="Unavailable"}', values: '0+0x20'}
    alert_rule_test:
      - alertname: CoppiceRequestsFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: coppice, instance: down, severity: critical}
            exp_annotations:
              summary: More than 5% of the calls to down fail.
              description: The grpc_code label of grpc_server_handled_total says how.
          - exp_labels: {job: coppice, instance: full, severity: critical}
            exp_annotations:
              summary: More than 5% of the calls to full fail.
              description: The grpc_code label of grpc_server_handled_total says how.

  - name: connections above 90% of the limit
    interval: 1m
    input_series:
      - {series: 'coppice_client_connections{job="coppice", instance="a"}', values: '950x20'}
      - {series: 'coppice_client_connections{job="coppice", instance="b"}', values: '850x20'}
      - {series: 'coppice_client_connections_max{job="coppice", instance="a"}', values: '1000x20'}
      - {series: 'coppice_client_connections_max{job="coppice", instance="b"}', values: '1000x20'}
    alert_rule_test:
      - {alertname: CoppiceConnectionsNearLimit, eval_time: 4m}
      - alertname: CoppiceConnectionsNearLimit
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: a is near its limit of client connections.
              description: Look for leaked connections, raise its open file limit, or add proxies.

  - name: watches above 80% of their memory
    interval: 1m
    input_series:
      - {series: 'coppice_watch_memory_bytes{job="coppice", instance="a"}', values: '85x20'}
      - {series: 'coppice_watch_memory_bytes{job="coppice", instance="b"}', values: '75x20'}
      - {series: 'coppice_watch_memory_limit_bytes{job="coppice", instance="a"}', values: '100x20'}
      - {series: 'coppice_watch_memory_limit_bytes{job="coppice", instance="b"}', values: '100x20'}
    alert_rule_test:
      - {alertname: CoppiceWatchMemoryNearLimit, eval_time: 4m}
      - alertname: CoppiceWatchMemoryNearLimit
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: a has nearly used up its memory for watches.
              description: Look for clients that leak watches, or raise --memory-limit.

  - name: memory above 90% of the budget
    interval: 1m
    input_series:
      - {series: 'coppice_memory_budget_used_bytes{job="coppice", instance="a"}', values: '95x20'}
      - {series: 'coppice_memory_budget_used_bytes{job="coppice", instance="b"}', values: '85x20'}
      - {series: 'coppice_memory_budget_bytes{job="coppice", instance="a"}', values: '100x20'}
      - {series: 'coppice_memory_budget_bytes{job="coppice", instance="b"}', values: '100x20'}
    alert_rule_test:
      - {alertname: CoppiceMemoryBudgetNearLimit, eval_time: 4m}
      - alertname: CoppiceMemoryBudgetNearLimit
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: a has nearly used up its memory budget for clients.
              description: Look for clients that read slowly or send many large requests.

  - name: a limits file that stays unusable, but not one that is soon repaired
    interval: 1m
    input_series:
      - {series: 'coppice_rate_limit_reload_failed{job="coppice", instance="a"}', values: '1x20'}
      - {series: 'coppice_rate_limit_reload_failed{job="coppice", instance="b"}', values: '1x3 0x20'}
    alert_rule_test:
      - {alertname: CoppiceRateLimitReloadFailed, eval_time: 4m}
      - alertname: CoppiceRateLimitReloadFailed
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: a cannot reload its limits file, and keeps the previous limits.
              description: Its log gives the cause. Repair the file before the node restarts, or it will not start.

  - name: data above 80% of the memory limit
    interval: 1m
    input_series:
      - {series: 'coppice_memory_needed_bytes{job="coppice", instance="a"}', values: '85x20'}
      - {series: 'coppice_memory_needed_bytes{job="coppice", instance="b"}', values: '75x20'}
      - {series: 'coppice_memory_limit_bytes{job="coppice", instance="a"}', values: '100x20'}
      - {series: 'coppice_memory_limit_bytes{job="coppice", instance="b"}', values: '100x20'}
    alert_rule_test:
      - {alertname: CoppiceMemoryNearlyFull, eval_time: 4m}
      - alertname: CoppiceMemoryNearlyFull
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: The data of a needs over 80% of its memory limit.
              description: Raise the limit, or delete keys and compact. Beyond 100% a node stops applying writes.

  - name: a voter without a leader, but not a learner or etcd
    interval: 1m
    input_series:
      - {series: 'coppice_build_info{job="coppice", instance="a", role="voter"}', values: '1x400'}
      - {series: 'coppice_build_info{job="coppice", instance="b", role="voter"}', values: '1x400'}
      - {series: 'coppice_build_info{job="coppice", instance="l", role="learner"}', values: '1x400'}
      - {series: 'etcd_server_has_leader{job="coppice", instance="a"}', values: '1 0x20'}
      - {series: 'etcd_server_has_leader{job="coppice", instance="b"}', values: '1x20'}
      - {series: 'etcd_server_has_leader{job="coppice", instance="l"}', values: '0x20'}
      - {series: 'etcd_server_has_leader{job="etcd", instance="e"}', values: '0x20'}
    alert_rule_test:
      - {alertname: CoppiceNoLeader, eval_time: 1m}
      - alertname: CoppiceNoLeader
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: critical}
            exp_annotations:
              summary: Voter a has no leader.
              description: It is cut off or stalled, or the cluster has lost its quorum and accepts no writes.

  - name: a member that stays away
    interval: 1m
    input_series:
      - {series: 'coppice_peers_unreachable{job="coppice", instance="a"}', values: '1x20'}
      - {series: 'coppice_peers_unreachable{job="coppice", instance="b"}', values: '1x2 0x20'}
    alert_rule_test:
      - {alertname: CoppiceVoterUnreachable, eval_time: 4m}
      - alertname: CoppiceVoterUnreachable
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: Voter a cannot reach another member.
              description: The cluster tolerates fewer failures. Restore that member or replace it.

  - name: repeated elections, but not a single one
    interval: 1m
    input_series:
      - {series: 'coppice_build_info{job="coppice", instance="a", role="voter"}', values: '1x400'}
      - {series: 'coppice_build_info{job="coppice", instance="b", role="voter"}', values: '1x400'}
      - {series: 'etcd_server_leader_changes_seen_total{job="coppice", instance="a"}', values: '1x30 2+1x20'}
      - {series: 'etcd_server_leader_changes_seen_total{job="coppice", instance="b"}', values: '1x30 2x20'}
    alert_rule_test:
      - {alertname: CoppiceFrequentLeaderChanges, eval_time: 33m}
      - alertname: CoppiceFrequentLeaderChanges
        eval_time: 45m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: Voter a has seen more than four leaders in 30 minutes.
              description: Check the voters' disks, CPU limits and network.

  - name: slow syncs
    interval: 1m
    input_series:
      - {series: 'coppice_build_info{job="coppice", instance="a", role="voter"}', values: '1x400'}
      - {series: 'coppice_build_info{job="coppice", instance="b", role="voter"}', values: '1x400'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="coppice", instance="a", le="0.004"}', values: '0+90x60'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="coppice", instance="a", le="0.5"}', values: '0+100x60'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="coppice", instance="a", le="+Inf"}', values: '0+100x60'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="coppice", instance="b", le="0.004"}', values: '0+1000x60'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="coppice", instance="b", le="0.5"}', values: '0+1001x60'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="coppice", instance="b", le="+Inf"}', values: '0+1001x60'}
    alert_rule_test:
      - {alertname: CoppiceSlowLogSync, eval_time: 9m}
      - alertname: CoppiceSlowLogSync
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: Log syncs on a take more than 100 ms at p99.
              description: Give the log a faster disk, or its own with --wal-dir.

  - name: a raised alarm
    interval: 1m
    input_series:
      - {series: 'coppice_build_info{job="coppice", instance="a", role="voter"}', values: '1x400'}
      - {series: 'coppice_alarm{job="coppice", instance="a", type="NOSPACE"}', values: '0 1x20'}
      - {series: 'coppice_alarm{job="coppice", instance="a", type="CORRUPT"}', values: '0x20'}
    alert_rule_test:
      - {alertname: CoppiceAlarmRaised, eval_time: 1m}
      - alertname: CoppiceAlarmRaised
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: critical, type: NOSPACE}
            exp_annotations:
              summary: Voter a reports the NOSPACE alarm.
              description: Remove the cause. If the alarm stays, run etcdctl alarm disarm.

  - name: a voter that is short of disk space
    interval: 1m
    input_series:
      - {series: 'coppice_space_short{job="coppice", instance="a", resource="disk"}', values: '0 1x20'}
      - {series: 'coppice_space_short{job="coppice", instance="a", resource="memory"}', values: '0x20'}
    alert_rule_test:
      - {alertname: CoppiceVoterShortOfSpace, eval_time: 1m}
      - alertname: CoppiceVoterShortOfSpace
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning, resource: disk}
            exp_annotations:
              summary: Voter a is short of disk, so the cluster tolerates fewer failures.
              description: Free disk space, raise its memory limit, or delete keys and compact. Puts fail once no quorum has room.

  - name: a store above 80% of its quota
    interval: 1m
    input_series:
      - {series: 'coppice_quota_used_bytes{job="coppice", instance="a"}', values: '85x20'}
      - {series: 'coppice_quota_used_bytes{job="coppice", instance="b"}', values: '75x20'}
      - {series: 'etcd_server_quota_backend_bytes{job="coppice", instance="a"}', values: '100x20'}
      - {series: 'etcd_server_quota_backend_bytes{job="coppice", instance="b"}', values: '100x20'}
    alert_rule_test:
      - {alertname: CoppiceQuotaNearlyFull, eval_time: 9m}
      - alertname: CoppiceQuotaNearlyFull
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: The store on a is above 80% of its quota.
              description: Compact the history, delete keys, or raise --quota-backend-bytes.

  - name: a long history, unless it is compacted regularly
    interval: 1m
    input_series:
      - {series: 'coppice_build_info{job="coppice", instance="a", role="voter"}', values: '1x400'}
      - {series: 'coppice_build_info{job="coppice", instance="b", role="voter"}', values: '1x400'}
      - {series: 'coppice_revisions_held{job="coppice", instance="a"}', values: '2000000x130'}
      - {series: 'coppice_revisions_held{job="coppice", instance="b"}', values: '2000000x130'}
      - {series: 'etcd_debugging_mvcc_compact_revision{job="coppice", instance="a"}', values: '0x130'}
      - {series: 'etcd_debugging_mvcc_compact_revision{job="coppice", instance="b"}', values: '0x60 5000x70'}
    alert_rule_test:
      - {alertname: CoppiceHistoryNotCompacted, eval_time: 1h}
      - alertname: CoppiceHistoryNotCompacted
        eval_time: 125m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: Voter a holds over a million revisions, and nothing compacts them.
              description: Set --auto-compaction-retention, or compact from a client.

  - name: a compaction without progress, but not a long one
    interval: 1m
    input_series:
      - {series: 'coppice_compaction_pending_revisions{job="coppice", instance="a"}', values: '500x30'}
      - {series: 'coppice_compaction_pending_revisions{job="coppice", instance="b"}', values: '500x30'}
      - {series: 'etcd_debugging_mvcc_db_compaction_keys_total{job="coppice", instance="a"}', values: '7x30'}
      - {series: 'etcd_debugging_mvcc_db_compaction_keys_total{job="coppice", instance="b"}', values: '0+100x30'}
    alert_rule_test:
      - {alertname: CoppiceCompactionStuck, eval_time: 14m}
      - alertname: CoppiceCompactionStuck
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: a has stopped erasing compacted revisions.
              description: Check for a full or stalled disk.

  - name: repeated stalls, but not a single one
    interval: 1m
    input_series:
      - {series: 'coppice_rocksdb_write_stalled{job="coppice", instance="a"}', values: '0x5 1x20'}
      - {series: 'coppice_rocksdb_write_stalled{job="coppice", instance="b"}', values: '0x5 1 0x20'}
    alert_rule_test:
      - {alertname: CoppiceStoreStalled, eval_time: 8m}
      - alertname: CoppiceStoreStalled
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: RocksDB on a often refuses writes.
              description: Its disk is too slow for the write rate, or full.

  - name: three snapshots in an hour, but not the first one
    interval: 1m
    input_series:
      - {series: 'coppice_snapshots_installed_total{job="coppice", instance="a"}', values: '0x60 1x10 2x10 3x10'}
      - {series: 'coppice_snapshots_installed_total{job="coppice", instance="b"}', values: '0x60 1x40'}
    alert_rule_test:
      - {alertname: CoppiceRepeatedSnapshots, eval_time: 75m}
      - alertname: CoppiceRepeatedSnapshots
        eval_time: 90m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: a keeps falling behind the log and fetching snapshots.
              description: Raise --snapshot-count on the voters, or --snapshot-rate-bytes on this node.

  - name: stale learners, unless they are fetching a snapshot
    interval: 1m
    input_series:
      - {series: 'coppice_build_info{job="coppice", instance="a", role="learner"}', values: '1x400'}
      - {series: 'coppice_build_info{job="coppice", instance="b", role="learner"}', values: '1x400'}
      - {series: 'coppice_build_info{job="coppice", instance="c", role="learner"}', values: '1x400'}
      - {series: 'coppice_build_info{job="coppice", instance="d", role="learner"}', values: '1x400'}
      - {series: 'coppice_build_info{job="coppice", instance="v", role="voter"}', values: '1x400'}
      - {series: 'coppice_staleness_seconds{job="coppice", instance="a"}', values: '0.1 60+60x20'}
      - {series: 'coppice_staleness_seconds{job="coppice", instance="b"}', values: '0.1 -1x20'}
      - {series: 'coppice_staleness_seconds{job="coppice", instance="c"}', values: '0.1x20'}
      - {series: 'coppice_staleness_seconds{job="coppice", instance="d"}', values: '-1x20'}
      - {series: 'coppice_staleness_seconds{job="coppice", instance="v"}', values: '60x20'}
      - {series: 'coppice_snapshot_fetching{job="coppice", instance="d"}', values: '1x20'}
    alert_rule_test:
      - {alertname: CoppiceLearnerStale, eval_time: 1m}
      - alertname: CoppiceLearnerStale
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: Learner a is more than 5 s stale, or has never caught up.
              description: It is overloaded or cut off from its upstream, or the voters have no leader.
          - exp_labels: {job: coppice, instance: b, severity: warning}
            exp_annotations:
              summary: Learner b is more than 5 s stale, or has never caught up.
              description: It is overloaded or cut off from its upstream, or the voters have no leader.

  - name: a proxy without backends
    interval: 1m
    input_series:
      - {series: 'coppice_proxy_backends{job="coppice", instance="a"}', values: '3 0x20'}
      - {series: 'coppice_proxy_backends{job="coppice", instance="b"}', values: '1x20'}
    alert_rule_test:
      - {alertname: CoppiceProxyWithoutBackends, eval_time: 1m}
      - alertname: CoppiceProxyWithoutBackends
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: critical}
            exp_annotations:
              summary: Proxy a reaches no ready voter or learner.
              description: Check its --upstream, the network, and whether the voters have a leader.

  - name: all learners are busy, not just the first
    interval: 1m
    input_series:
      - {series: 'coppice_build_info{job="coppice", instance="a", role="learner"}', values: '1x40'}
      - {series: 'coppice_read_busy_ratio{job="coppice", instance="a"}', values: '1x40'}
      - {series: 'coppice_build_info{job="coppice", instance="b", role="learner"}', values: '1x40'}
      - {series: 'coppice_read_busy_ratio{job="coppice", instance="b"}', values: '0.1x20 0.9x20'}
      - {series: 'coppice_build_info{job="coppice", instance="c", role="voter"}', values: '1x40'}
      - {series: 'coppice_read_busy_ratio{job="coppice", instance="c"}', values: '0x40'}
      - {series: 'coppice_build_info{job="coppice", instance="d", role="proxy"}', values: '1x40'}
      - {series: 'coppice_read_busy_ratio{job="coppice", instance="d"}', values: '0x40'}
    alert_rule_test:
      - {alertname: CoppiceLearnersBusy, eval_time: 20m}
      - alertname: CoppiceLearnersBusy
        eval_time: 38m
        exp_alerts:
          - exp_labels: {job: coppice, severity: warning}
            exp_annotations:
              summary: The learners of coppice are more than 80% busy on average.
              description: Add learners.

  - name: learners that are busy with writes need no more learners, until reads fill them
    interval: 1m
    input_series:
      - {series: 'coppice_build_info{job="coppice", instance="a", role="learner"}', values: '1x40'}
      - {series: 'coppice_busy_ratio{job="coppice", instance="a"}', values: '1x40'}
      - {series: 'coppice_read_busy_ratio{job="coppice", instance="a"}', values: '0.1x20 0.9x20'}
    alert_rule_test:
      - {alertname: CoppiceLearnersBusy, eval_time: 20m}
      - alertname: CoppiceLearnersBusy
        eval_time: 38m
        exp_alerts:
          - exp_labels: {job: coppice, severity: warning}
            exp_annotations:
              summary: The learners of coppice are more than 80% busy on average.
              description: Add learners.

  - name: all proxies that report their load are busy, and the learners are not
    interval: 1m
    input_series:
      - {series: 'coppice_build_info{job="coppice", instance="a", role="proxy"}', values: '1x40'}
      - {series: 'coppice_busy_ratio{job="coppice", instance="a"}', values: '1x40'}
      - {series: 'coppice_build_info{job="coppice", instance="b", role="proxy"}', values: '1x40'}
      - {series: 'coppice_busy_ratio{job="coppice", instance="b"}', values: '0.1x20 0.9x20'}
      - {series: 'coppice_build_info{job="coppice", instance="c", role="learner"}', values: '1x40'}
      - {series: 'coppice_busy_ratio{job="coppice", instance="c"}', values: '0.55x40'}
      - {series: 'coppice_build_info{job="coppice", instance="d", role="voter"}', values: '1x40'}
      - {series: 'coppice_busy_ratio{job="coppice", instance="d"}', values: '0x40'}
      - {series: 'coppice_build_info{job="coppice", instance="old", role="proxy"}', values: '1x40'}
    alert_rule_test:
      - {alertname: CoppiceProxiesBusy, eval_time: 30m}
      - {alertname: CoppiceLearnersBusy, eval_time: 38m}
      - alertname: CoppiceProxiesBusy
        eval_time: 38m
        exp_alerts:
          - exp_labels: {job: coppice, severity: warning}
            exp_annotations:
              summary: The proxies of coppice are more than 80% busy on average.
              description: Add proxies.

  - name: a verdict that outlasts an election, but not a short one
    interval: 1m
    input_series:
      - {series: 'coppice_cluster_limited{job="coppice", instance="a", resource="leader"}', values: '1x4 0x35'}
      - {series: 'coppice_cluster_limited{job="coppice", instance="a", resource="disks"}', values: '0x4 1x6 0x28'}
      - {series: 'coppice_cluster_limited{job="coppice", instance="b", resource="disks"}', values: '0x12 1x10 0x16'}
    alert_rule_test:
      - {alertname: CoppiceClusterLimited, eval_time: 12m}
      - alertname: CoppiceClusterLimited
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: coppice, resource: disks, severity: warning}
            exp_annotations:
              summary: The cluster of coppice is limited by its disks.
              description: coppicectl cluster says what to change, and whether more nodes would help.
      - {alertname: CoppiceClusterLimited, eval_time: 30m}

  - name: overlapping namespaces across an election, until they are fixed
    interval: 1m
    input_series:
      - {series: 'coppice_cluster_namespace_overlaps{job="coppice", instance="a"}', values: '1x2 0x17'}
      - {series: 'coppice_cluster_namespace_overlaps{job="coppice", instance="b"}', values: '0x3 1x6 0x9'}
    alert_rule_test:
      - {alertname: CoppiceNamespacesOverlap, eval_time: 4m}
      - alertname: CoppiceNamespacesOverlap
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: coppice, severity: critical}
            exp_annotations:
              summary: A namespace of coppice contains another, so one tenant can read and delete the other's keys.
              description: coppicectl cluster names the pair and its nodes. End the outer namespace with a separator, and move its keys.
      - {alertname: CoppiceNamespacesOverlap, eval_time: 15m}

  - name: many queued reads, but not a few
    interval: 1m
    input_series:
      - {series: 'coppice_proxy_held_total{job="coppice", instance="a"}', values: '0+100x20'}
      - {series: 'coppice_proxy_held_total{job="coppice", instance="b"}', values: '0+10x20'}
      - {series: 'coppice_requests_total{job="coppice", instance="a", method="Range"}', values: '0+1000x20'}
      - {series: 'coppice_requests_total{job="coppice", instance="b", method="Range"}', values: '0+1000x20'}
    alert_rule_test:
      - {alertname: CoppiceReadTierSaturated, eval_time: 9m}
      - alertname: CoppiceReadTierSaturated
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: Proxy a queues more than 5% of its reads for lack of capacity.
              description: Add learners.

  - name: slow reads, but not slow writes
    interval: 1m
    input_series:
      - {series: 'coppice_request_seconds_bucket{job="coppice", instance="a", method="Range", le="0.004"}', values: '0+90x60'}
      - {series: 'coppice_request_seconds_bucket{job="coppice", instance="a", method="Range", le="1"}', values: '0+100x60'}
      - {series: 'coppice_request_seconds_bucket{job="coppice", instance="a", method="Range", le="+Inf"}', values: '0+100x60'}
      - {series: 'coppice_request_seconds_bucket{job="coppice", instance="b", method="Range", le="0.004"}', values: '0+1000x60'}
      - {series: 'coppice_request_seconds_bucket{job="coppice", instance="b", method="Range", le="1"}', values: '0+1001x60'}
      - {series: 'coppice_request_seconds_bucket{job="coppice", instance="b", method="Range", le="+Inf"}', values: '0+1001x60'}
      - {series: 'coppice_request_seconds_bucket{job="coppice", instance="b", method="Put", le="0.004"}', values: '0+1x60'}
      - {series: 'coppice_request_seconds_bucket{job="coppice", instance="b", method="Put", le="1"}', values: '0+101x60'}
      - {series: 'coppice_request_seconds_bucket{job="coppice", instance="b", method="Put", le="+Inf"}', values: '0+101x60'}
    alert_rule_test:
      - {alertname: CoppiceSlowReads, eval_time: 9m}
      - alertname: CoppiceSlowReads
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning, method: Range}
            exp_annotations:
              summary: Reads at a take more than 250 ms at p99.
              description: Check learner staleness, CPU use, and large ranges.

  - name: repeated ejections, but not occasional ones
    interval: 1m
    input_series:
      - {series: 'coppice_proxy_ejections_total{job="coppice", instance="a"}', values: '0+2x40'}
      - {series: 'coppice_proxy_ejections_total{job="coppice", instance="b"}', values: '0x10 2x30'}
    alert_rule_test:
      - {alertname: CoppiceBackendsEjected, eval_time: 15m}
      - alertname: CoppiceBackendsEjected
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: Proxy a keeps ejecting slow backends.
              description: The proxy's log has their IDs.

  - name: a divergence, but not a cutover
    interval: 1m
    input_series:
      - {series: 'coppice_attach_mode{job="coppice", instance="a"}', values: '2 2 5x9'}
      - {series: 'coppice_attach_mode{job="coppice", instance="b"}', values: '2 3 4x9'}
    alert_rule_test:
      - {alertname: CoppiceDivergedFromEtcd, eval_time: 1m}
      - alertname: CoppiceDivergedFromEtcd
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: critical}
            exp_annotations:
              summary: Voter a has diverged from etcd, and its cluster serves nothing.
              description: Point the clients at etcd, and recreate the attached cluster with empty data directories.

  - name: a leader without etcd, but not a follower, a reconnection or a cluster that needs no etcd
    interval: 1m
    input_series:
      - {series: 'coppice_attach_mode{job="coppice", instance="a"}', values: '2x9'}
      - {series: 'coppice_attach_mode{job="coppice", instance="b"}', values: '2x9'}
      - {series: 'coppice_attach_mode{job="coppice", instance="c"}', values: '2x9'}
      - {series: 'coppice_attach_mode{job="coppice", instance="d"}', values: '0x9'}
      - {series: 'coppice_attach_mode{job="coppice", instance="e"}', values: '4x9'}
      - {series: 'coppice_attach_connected{job="coppice", instance="a"}', values: '1 0x9'}
      - {series: 'coppice_attach_connected{job="coppice", instance="b"}', values: '0x9'}
      - {series: 'coppice_attach_connected{job="coppice", instance="c"}', values: '1x4 0 1x4'}
      - {series: 'coppice_attach_connected{job="coppice", instance="d"}', values: '0x9'}
      - {series: 'coppice_attach_connected{job="coppice", instance="e"}', values: '0x9'}
      - {series: 'etcd_server_is_leader{job="coppice", instance="a"}', values: '1x9'}
      - {series: 'etcd_server_is_leader{job="coppice", instance="b"}', values: '0x9'}
      - {series: 'etcd_server_is_leader{job="coppice", instance="c"}', values: '1x9'}
      - {series: 'etcd_server_is_leader{job="coppice", instance="d"}', values: '1x9'}
      - {series: 'etcd_server_is_leader{job="coppice", instance="e"}', values: '1x9'}
    alert_rule_test:
      - {alertname: CoppiceEtcdUnreachable, eval_time: 1m}
      - alertname: CoppiceEtcdUnreachable
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: critical}
            exp_annotations:
              summary: The leader a cannot use etcd, so writes and linearizable reads fail.
              description: coppicectl attach status gives the cause.

  - name: a lasting lag behind etcd, but not a small one, a load or a lost connection
    interval: 1m
    input_series:
      - {series: 'coppice_attach_lag_seconds{job="coppice", instance="a"}', values: '0 9x9'}
      - {series: 'coppice_attach_lag_seconds{job="coppice", instance="b"}', values: '1x9'}
      - {series: 'coppice_attach_lag_seconds{job="coppice", instance="c"}', values: '9x9'}
      - {series: 'coppice_attach_lag_seconds{job="coppice", instance="d"}', values: '9x9'}
      - {series: 'coppice_attach_mode{job="coppice", instance="a"}', values: '2x9'}
      - {series: 'coppice_attach_mode{job="coppice", instance="b"}', values: '2x9'}
      - {series: 'coppice_attach_mode{job="coppice", instance="c"}', values: '1x9'}
      - {series: 'coppice_attach_mode{job="coppice", instance="d"}', values: '2x9'}
      - {series: 'coppice_attach_connected{job="coppice", instance="a"}', values: '1x9'}
      - {series: 'coppice_attach_connected{job="coppice", instance="b"}', values: '1x9'}
      - {series: 'coppice_attach_connected{job="coppice", instance="c"}', values: '1x9'}
      - {series: 'coppice_attach_connected{job="coppice", instance="d"}', values: '0x9'}
    alert_rule_test:
      - {alertname: CoppiceBehindEtcd, eval_time: 2m}
      - alertname: CoppiceBehindEtcd
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: The leader a is more than 5 s behind etcd.
              description: Check the voters' disks, CPU and memory, and the network to etcd.

  - name: an etcd that fills up, but not one whose quota is unknown
    interval: 1m
    input_series:
      - {series: 'coppice_attach_etcd_alarms{job="coppice", instance="a"}', values: '0x6 2x2'}
      - {series: 'coppice_attach_etcd_size_bytes{job="coppice", instance="a"}', values: '70 90x8'}
      - {series: 'coppice_attach_etcd_quota_bytes{job="coppice", instance="a"}', values: '100x9'}
      - {series: 'coppice_attach_etcd_size_bytes{job="coppice", instance="b"}', values: '90x9'}
      - {series: 'coppice_attach_etcd_quota_bytes{job="coppice", instance="b"}', values: '0x9'}
    alert_rule_test:
      - {alertname: CoppiceEtcdAlarmRaised, eval_time: 5m}
      - {alertname: CoppiceEtcdQuotaNearlyFull, eval_time: 5m}
      - alertname: CoppiceEtcdAlarmRaised
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: critical}
            exp_annotations:
              summary: Voter a reports an alarm in etcd, which refuses writes.
              description: Resolve it at etcd's own endpoints. coppicectl attach status names it.
      - alertname: CoppiceEtcdQuotaNearlyFull
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: The etcd behind a is over 80% of its quota.
              description: Compact and defragment etcd, or raise its quota.

  - name: a cutover that hangs, but not one that completes
    interval: 1m
    input_series:
      - {series: 'coppice_attach_mode{job="coppice", instance="a"}', values: '2 3x9'}
      - {series: 'coppice_attach_mode{job="coppice", instance="b"}', values: '2x4 3 4x4'}
    alert_rule_test:
      - {alertname: CoppiceCutoverStuck, eval_time: 1m}
      - alertname: CoppiceCutoverStuck
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: critical}
            exp_annotations:
              summary: Voter a is stuck in a cutover, and etcd may refuse all writes.
              description: Restore the voters' quorum. Disarm etcd's alarm only after stopping Coppice for good.

  - name: an archive that stays old, but not a slow first base or a current archive
    interval: 1m
    input_series:
      - {series: 'coppice_archive_age_seconds{job="coppice", instance="a"}', values: '1+60x20'}
      - {series: 'coppice_archive_age_seconds{job="coppice", instance="b"}', values: '1+60x12 1x7'}
      - {series: 'coppice_archive_age_seconds{job="coppice", instance="c"}', values: '1x20'}
    alert_rule_test:
      - {alertname: CoppiceArchiveTooOld, eval_time: 14m}
      - alertname: CoppiceArchiveTooOld
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: The archive of a is more than five minutes old.
              description: Read its log, and check that it can write to the target and list it, and whether the learner is stale.

  - name: a new gap, also before the first scrape, but not an old gap or a clean restart
    interval: 1m
    input_series:
      - {series: 'coppice_archive_gaps_total{job="coppice", instance="a"}', values: '0x69 1x70'}
      - {series: 'process_start_time_seconds{job="coppice", instance="a"}', values: '0x140'}
      - {series: 'coppice_archive_gaps_total{job="coppice", instance="b"}', values: '_x70 1x70'}
      - {series: 'process_start_time_seconds{job="coppice", instance="b"}', values: '_x70 4190x70'}
      - {series: 'coppice_archive_gaps_total{job="coppice", instance="c"}', values: '2x69 0x70'}
      - {series: 'process_start_time_seconds{job="coppice", instance="c"}', values: '0x69 4190x70'}
    alert_rule_test:
      - {alertname: CoppiceArchiveGap, eval_time: 69m}
      - alertname: CoppiceArchiveGap
        eval_time: 72m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: The archive of a has a new gap, whose times cannot be restored from it.
              description: coppicectl archive status lists the gaps. The learner's log has the cause, such as lost objects or a full spool.
          - exp_labels: {job: coppice, instance: b, severity: warning}
            exp_annotations:
              summary: The archive of b has a new gap, whose times cannot be restored from it.
              description: coppicectl archive status lists the gaps. The learner's log has the cause, such as lost objects or a full spool.
      - {alertname: CoppiceArchiveGap, eval_time: 135m}

  - name: stamps that stay ahead of the leader's clocks
    interval: 1m
    input_series:
      - {series: 'coppice_stamps_ahead_seconds{job="coppice", instance="a"}', values: '3600-60x20'}
      - {series: 'coppice_stamps_ahead_seconds{job="coppice", instance="b"}', values: '3600-60x20'}
      - {series: 'etcd_server_is_leader{job="coppice", instance="a"}', values: '1x20'}
      - {series: 'etcd_server_is_leader{job="coppice", instance="b"}', values: '0x20'}
    alert_rule_test:
      - {alertname: CoppiceStampsAhead, eval_time: 4m}
      - alertname: CoppiceStampsAhead
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: coppice, instance: a, severity: warning}
            exp_annotations:
              summary: The stamps of a are ahead of the voters' clocks, so reads and exports as of recent times are refused.
              description: Correct the clocks if they are behind. Otherwise wait until they reach the stamps, or save and restore a backup.

  - name: a backup timer that stopped, but not one that works
    interval: 1m
    input_series:
      - {series: 'coppice_backup_last_success_timestamp_seconds{instance="stopped"}', values: '60x300'}
      - {series: 'coppice_backup_last_success_timestamp_seconds{instance="good"}', values: '0+60x300'}
    alert_rule_test:
      - {alertname: CoppiceTimerBackupTooOld, eval_time: 179m}
      - alertname: CoppiceTimerBackupTooOld
        eval_time: 200m
        exp_alerts:
          - exp_labels: {instance: stopped, severity: warning}
            exp_annotations:
              summary: stopped has saved no backup for three hours.
              description: Run journalctl -u coppice-backup, and check that the timer is active.

  - name: backups that stopped or never succeeded, but not hourly ones or other jobs
    interval: 1m
    input_series:
      - {series: 'kube_cronjob_created{namespace="stopped", cronjob="coppice-backup"}', values: '0x300'}
      - {series: 'kube_cronjob_status_last_successful_time{namespace="stopped", cronjob="coppice-backup"}', values: '60x300'}
      - {series: 'kube_cronjob_created{namespace="never", cronjob="a-coppice-backup"}', values: '0x300'}
      - {series: 'kube_cronjob_created{namespace="good", cronjob="coppice-backup"}', values: '0x300'}
      - {series: 'kube_cronjob_status_last_successful_time{namespace="good", cronjob="coppice-backup"}', values: '0+60x300'}
      - {series: 'kube_cronjob_created{namespace="good", cronjob="other-backup"}', values: '0x300'}
    alert_rule_test:
      - {alertname: CoppiceBackupTooOld, eval_time: 179m}
      - alertname: CoppiceBackupTooOld
        eval_time: 200m
        exp_alerts:
          - exp_labels: {namespace: stopped, cronjob: coppice-backup, severity: warning}
            exp_annotations:
              summary: stopped/coppice-backup has saved no backup for three hours.
              description: Read the log of its last job, and check the size of its volume.
          - exp_labels: {namespace: never, cronjob: a-coppice-backup, severity: warning}
            exp_annotations:
              summary: never/a-coppice-backup has saved no backup for three hours.
              description: Read the log of its last job, and check the size of its volume.
