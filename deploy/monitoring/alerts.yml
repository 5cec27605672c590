# Prometheus alerting rules for Coppice. docs/operating/monitor.md explains how to load them.
# Other programs export etcd_* and grpc_* series too; coppice_build_info keeps them out.
groups:
  - name: coppice-nodes
    rules:
      - alert: CoppiceNodeDown
        expr: up{job=~".*coppice.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes."
          description: Check its process, its host and the network.
      - alert: CoppiceNodeNotReady
        expr: coppice_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready."
          description: Its /readyz?verbose gives the reason.
      # A rate limit's refusals are intended, so ResourceExhausted does not count while there are any.
      - alert: CoppiceRequestsFailing
        expr: |
          sum without (grpc_code, grpc_method, grpc_service, grpc_type) (rate(grpc_server_handled_total{
            grpc_type="unary", grpc_code=~"Unavailable|DeadlineExceeded|ResourceExhausted|Internal|DataLoss|Unknown"}[5m])
            unless (grpc_server_handled_total{grpc_code="ResourceExhausted"}
              and on (job, instance) rate(coppice_rate_limit_refused_total[5m]) > 0))
          / sum without (grpc_code, grpc_method, grpc_service, grpc_type) (rate(grpc_server_handled_total{grpc_type="unary"}[5m]))
          > 0.05 and on (job, instance) coppice_build_info
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: More than 5% of the calls to {{ $labels.instance }} fail.
          description: The grpc_code label of grpc_server_handled_total says how.
      - alert: CoppiceConnectionsNearLimit
        expr: coppice_client_connections / coppice_client_connections_max > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near its limit of client connections."
          description: Look for leaked connections, raise its open file limit, or add proxies.
      - alert: CoppiceMemoryBudgetNearLimit
        expr: coppice_memory_budget_used_bytes / coppice_memory_budget_bytes > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has nearly used up its memory budget for clients."
          description: Look for clients that read slowly or send many large requests.
      - alert: CoppiceWatchMemoryNearLimit
        expr: coppice_watch_memory_bytes / coppice_watch_memory_limit_bytes > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has nearly used up its memory for watches."
          description: Look for clients that leak watches, or raise --memory-limit.
      - alert: CoppiceRateLimitReloadFailed
        expr: coppice_rate_limit_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reload its limits file, and keeps the previous limits."
          description: Its log gives the cause. Repair the file before the node restarts, or it will not start.
      # The node judges by its own clock. The second operand catches a clock that is behind.
      - alert: CoppiceCertificateInvalid
        expr: |
          coppice_certificate_invalid == 1
          or coppice_certificate_expiry_timestamp_seconds < time() unless coppice_certificate_renewal_due == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A certificate in {{ $labels.flag }} of {{ $labels.instance }} has expired or is not yet valid."
          description: Check the node's clock, and replace the file. A restart is not needed, and closes connections that still work.
      # In the last fifth of a certificate's lifetime, and at most 30 days before its end.
      - alert: CoppiceCertificateRenewalDue
        expr: coppice_certificate_renewal_due == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A certificate in {{ $labels.flag }} of {{ $labels.instance }} is due for renewal."
          description: The node's log and `coppicectl cluster` name it. Renew it, or remove a CA that is no longer used.

  - name: coppice-voters
    rules:
      - alert: CoppiceNoLeader
        expr: etcd_server_has_leader == 0 and on (job, instance) coppice_build_info{role="voter"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Voter {{ $labels.instance }} has no leader.
          description: It is cut off or stalled, or the cluster has lost its quorum and accepts no writes.
      - alert: CoppiceStampsAhead
        expr: coppice_stamps_ahead_seconds > 2 and on (job, instance) etcd_server_is_leader == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The stamps of {{ $labels.instance }} are ahead of the voters' clocks, so reads and exports as of recent times are refused.
          description: Correct the clocks if they are behind. Otherwise wait until they reach the stamps, or save and restore a backup.
      - alert: CoppiceVoterUnreachable
        expr: coppice_peers_unreachable > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Voter {{ $labels.instance }} cannot reach another member.
          description: The cluster tolerates fewer failures. Restore that member or replace it.
      - alert: CoppiceFrequentLeaderChanges
        expr: |
          increase(etcd_server_leader_changes_seen_total[30m]) > 4
          and on (job, instance) coppice_build_info{role="voter"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Voter {{ $labels.instance }} has seen more than four leaders in 30 minutes.
          description: Check the voters' disks, CPU limits and network.
      - alert: CoppiceSlowLogSync
        expr: |
          histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.1
          and on (job, instance) coppice_build_info
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Log syncs on {{ $labels.instance }} take more than 100 ms at p99.
          description: Give the log a faster disk, or its own with --wal-dir.

  - name: coppice-store
    rules:
      - alert: CoppiceAlarmRaised
        expr: coppice_alarm == 1 and on (job, instance) coppice_build_info{role="voter"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Voter {{ $labels.instance }} reports the {{ $labels.type }} alarm.
          description: Remove the cause. If the alarm stays, run etcdctl alarm disarm.
      - alert: CoppiceVoterShortOfSpace
        expr: coppice_space_short == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Voter {{ $labels.instance }} is short of {{ $labels.resource }}, so the cluster tolerates fewer failures.
          description: Free disk space, raise its memory limit, or delete keys and compact. Puts fail once no quorum has room.
      - alert: CoppiceMemoryNearlyFull
        expr: coppice_memory_needed_bytes / coppice_memory_limit_bytes > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The data of {{ $labels.instance }} needs over 80% of its memory limit.
          description: Raise the limit, or delete keys and compact. Beyond 100% a node stops applying writes.
      - alert: CoppiceQuotaNearlyFull
        expr: coppice_quota_used_bytes / etcd_server_quota_backend_bytes > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The store on {{ $labels.instance }} is above 80% of its quota.
          description: Compact the history, delete keys, or raise --quota-backend-bytes.
      - alert: CoppiceHistoryNotCompacted
        expr: |
          coppice_revisions_held > 1e6 and changes(etcd_debugging_mvcc_compact_revision[2h]) == 0
          and on (job, instance) coppice_build_info{role="voter"}
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: Voter {{ $labels.instance }} holds over a million revisions, and nothing compacts them.
          description: Set --auto-compaction-retention, or compact from a client.
      - alert: CoppiceCompactionStuck
        expr: |
          coppice_compaction_pending_revisions > 0
          and rate(etcd_debugging_mvcc_db_compaction_keys_total[10m]) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has stopped erasing compacted revisions."
          description: Check for a full or stalled disk.
      - alert: CoppiceStoreStalled
        expr: avg_over_time(coppice_rocksdb_write_stalled[5m]) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: RocksDB on {{ $labels.instance }} often refuses writes.
          description: Its disk is too slow for the write rate, or full.
      - alert: CoppiceRepeatedSnapshots
        expr: increase(coppice_snapshots_installed_total[1h]) > 2.5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps falling behind the log and fetching snapshots."
          description: Raise --snapshot-count on the voters, or --snapshot-rate-bytes on this node.

  - name: coppice-read-tier
    rules:
      - alert: CoppiceLearnerStale
        expr: |
          (coppice_staleness_seconds > 5 or coppice_staleness_seconds == -1)
          and on (job, instance) coppice_build_info{role="learner"}
          unless coppice_snapshot_fetching == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Learner {{ $labels.instance }} is more than 5 s stale, or has never caught up.
          description: It is overloaded or cut off from its upstream, or the voters have no leader.
      - alert: CoppiceProxyWithoutBackends
        expr: coppice_proxy_backends == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Proxy {{ $labels.instance }} reaches no ready voter or learner.
          description: Check its --upstream, the network, and whether the voters have a leader.
      - alert: CoppiceReadTierSaturated
        expr: |
          rate(coppice_proxy_held_total[5m])
          / ignoring (method) rate(coppice_requests_total{method="Range"}[5m]) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Proxy {{ $labels.instance }} queues more than 5% of its reads for lack of capacity.
          description: Add learners.
      - alert: CoppiceLearnersBusy
        expr: |
          avg by (job) (avg_over_time(coppice_read_busy_ratio[5m])
            and on (job, instance) coppice_build_info{role="learner"}) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The learners of {{ $labels.job }} are more than 80% busy on average.
          description: Add learners.
      - alert: CoppiceProxiesBusy
        expr: |
          avg by (job) (avg_over_time(coppice_busy_ratio[5m])
            and on (job, instance) coppice_build_info{role="proxy"}) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The proxies of {{ $labels.job }} are more than 80% busy on average.
          description: Add proxies.
      # Only the leader reports the verdict. The average bridges elections and short dips.
      - alert: CoppiceClusterLimited
        expr: avg_over_time(max by (job, resource) (coppice_cluster_limited)[5m:15s]) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The cluster of {{ $labels.job }} is limited by its {{ $labels.resource }}.
          description: coppicectl cluster says what to change, and whether more nodes would help.
      # Only the leader reports overlaps. Tenants can read metrics, so they do not name the namespaces.
      - alert: CoppiceNamespacesOverlap
        expr: max by (job) (max_over_time(coppice_cluster_namespace_overlaps[2m])) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A namespace of {{ $labels.job }} contains another, so one tenant can read and delete the other's keys.
          description: coppicectl cluster names the pair and its nodes. End the outer namespace with a separator, and move its keys.
      - alert: CoppiceSlowReads
        expr: histogram_quantile(0.99, rate(coppice_request_seconds_bucket{method="Range"}[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Reads at {{ $labels.instance }} take more than 250 ms at p99.
          description: Check learner staleness, CPU use, and large ranges.
      - alert: CoppiceBackendsEjected
        expr: increase(coppice_proxy_ejections_total[15m]) > 5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Proxy {{ $labels.instance }} keeps ejecting slow backends.
          description: The proxy's log has their IDs.

  # coppice_attach_mode is 0 for none, 1 loading, 2 following, 3 fencing, 4 own and 5 diverged.
  - name: coppice-attach
    rules:
      - alert: CoppiceDivergedFromEtcd
        expr: coppice_attach_mode == 5
        labels: {severity: critical}
        annotations:
          summary: Voter {{ $labels.instance }} has diverged from etcd, and its cluster serves nothing.
          description: Point the clients at etcd, and recreate the attached cluster with empty data directories.
      - alert: CoppiceEtcdUnreachable
        expr: |
          coppice_attach_connected == 0 and on (job, instance) etcd_server_is_leader == 1
          and on (job, instance) (coppice_attach_mode > 0 and coppice_attach_mode < 4)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The leader {{ $labels.instance }} cannot use etcd, so writes and linearizable reads fail.
          description: coppicectl attach status gives the cause.
      - alert: CoppiceBehindEtcd
        expr: |
          coppice_attach_lag_seconds > 5 and on (job, instance) coppice_attach_connected == 1
          and on (job, instance) coppice_attach_mode == 2
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The leader {{ $labels.instance }} is more than 5 s behind etcd.
          description: Check the voters' disks, CPU and memory, and the network to etcd.
      - alert: CoppiceEtcdAlarmRaised
        expr: coppice_attach_etcd_alarms > 0
        labels: {severity: critical}
        annotations:
          summary: Voter {{ $labels.instance }} reports an alarm in etcd, which refuses writes.
          description: Resolve it at etcd's own endpoints. coppicectl attach status names it.
      - alert: CoppiceEtcdQuotaNearlyFull
        expr: coppice_attach_etcd_size_bytes / (coppice_attach_etcd_quota_bytes > 0) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The etcd behind {{ $labels.instance }} is over 80% of its quota.
          description: Compact and defragment etcd, or raise its quota.
      - alert: CoppiceCutoverStuck
        expr: coppice_attach_mode == 3
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Voter {{ $labels.instance }} is stuck in a cutover, and etcd may refuse all writes.
          description: Restore the voters' quorum. Disarm etcd's alarm only after stopping Coppice for good.

  # Only learners with --archive export these series. See docs/operating/back-up.md#gaps.
  - name: coppice-archive
    rules:
      - alert: CoppiceArchiveTooOld
        expr: coppice_archive_age_seconds > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The archive of {{ $labels.instance }} is more than five minutes old.
          description: Read its log, and check that it can write to the target and list it, and whether the learner is stale.
      # A gap that is found at the start precedes the first scrape, so the counter never appears to rise.
      - alert: CoppiceArchiveGap
        expr: |
          increase(coppice_archive_gaps_total[1h]) > 0
          or (coppice_archive_gaps_total > 0 and on (job, instance) time() - process_start_time_seconds < 3600)
        labels: {severity: warning}
        annotations:
          summary: The archive of {{ $labels.instance }} has a new gap, whose times cannot be restored from it.
          description: coppicectl archive status lists the gaps. The learner's log has the cause, such as lost objects or a full spool.

  # kube-state-metrics exports the series of the Helm chart's job, and node_exporter those of the packages' timer.
  - name: coppice-backups
    rules:
      - alert: CoppiceBackupTooOld
        expr: |
          time() - (kube_cronjob_status_last_successful_time{cronjob=~".*coppice.*-backup"}
            or kube_cronjob_created{cronjob=~".*coppice.*-backup"}) > 3 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.cronjob }} has saved no backup for three hours."
          description: Read the log of its last job, and check the size of its volume.
      - alert: CoppiceTimerBackupTooOld
        expr: time() - coppice_backup_last_success_timestamp_seconds > 3 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has saved no backup for three hours."
          description: Run journalctl -u coppice-backup, and check that the timer is active.
