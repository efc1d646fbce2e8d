# Alerts on what every node exports on its admin port, at /metrics (docs/operations/running.md). The job that scrapes the nodes of one
# cluster is taken to be called objstore. Alerts on the RDMA fabric are in pfc-check.rules.yml.
groups:
  - name: objstore
    rules:
      - alert: ObjstoreNodeNotScraped
        expr: up{job="objstore"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer on its admin port"
      # A node that keeps crashing is never down long enough for the other alerts. An upgrade, its rollback and
      # a change of settings make three restarts. The alert ends when the node has run for 20 minutes.
      - alert: ObjstoreNodeRestarting
        expr: changes(objstore_node_start_time_seconds[1h]) > 3 and changes(objstore_node_start_time_seconds[20m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has restarted at least {{ $value }} times in an hour: journalctl -u objstore there gives the cause"
      - alert: ObjstoreNodesDown
        expr: max by (job) (objstore_cluster_nodes - objstore_cluster_nodes_alive) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} nodes are down: objstore admin info says whether their data has been rebuilt"
      # Only the leader of group 0 exports the cluster's health and the counts of placement groups.
      - alert: ObjstoreHealthNotReported
        expr: max by (job) (objstore_cluster_formed) == 1 unless max by (job) (objstore_cluster_health)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "no node reports the cluster's health: group 0 has no leader, or its leader is not scraped"
      - alert: ObjstoreCritical
        expr: max by (job) (objstore_cluster_health{status="critical"}) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "objects are unreadable, or requests fail: objstore admin info gives the cause and the next action"
      - alert: ObjstoreNotHealthy
        expr: max by (job) (objstore_cluster_health{status="healthy"}) == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "the cluster has not been healthy for 30 minutes: objstore admin info gives the cause and the next action"
      - alert: ObjstoreDataDegraded
        expr: max by (job) (objstore_cluster_pgs_degraded) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} placement groups lack shards on unavailable drives or are being rebuilt, which the repair counts omit: run objstore admin info"
      - alert: ObjstoreDataUnreadable
        expr: max by (job) (objstore_cluster_pgs_unreadable) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} placement groups have too few drives to be read: run objstore admin info"
      - alert: ObjstoreDataUnderprotected
        expr: max by (job) (max_over_time(objstore_cluster_underprotected_bytes[10m])) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize1024 }}B of data has no parity, or less than new objects: objstore admin info gives the command that protects it"
      - alert: ObjstoreRebuildHeld
        expr: max by (job, reason) (objstore_cluster_rebuild_held{reason!="maintenance"}) == 1
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "a drive is down and its data cannot be rebuilt automatically ({{ $labels.reason }}): objstore admin info gives the fix"
      - alert: ObjstoreMaintenanceHoldsRebuild
        expr: max by (job) (objstore_cluster_rebuild_held{reason="maintenance"}) == 1
        for: 12h
        labels: {severity: warning}
        annotations:
          summary: "a node in maintenance has been down for 12 hours: start it, or end the maintenance so that its data is rebuilt"
      - alert: ObjstoreDrivesOut
        expr: max by (job) (objstore_cluster_drives_out) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "the cluster has stopped waiting for {{ $value }} drives: fix, replace or remove them (objstore admin info)"
      # A day has 288 steps of 5 minutes. Without most of them, nothing is known about progress.
      - alert: ObjstoreMovesStalled
        expr: max by (job) (objstore_cluster_moves_paused) == 0 and on (job) (sum by (job) (max by (job, reason) (objstore_cluster_moves_unfinished)) > 0) unless on (job) (changes(sum by (job) (max by (job, reason) (objstore_cluster_moves_unfinished))[24h:5m]) > 0) and on (job) (count_over_time(max by (job) (objstore_cluster_moves_unfinished)[24h:5m]) > 275)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "the number of unfinished moves has not changed for 24 hours: run objstore admin rebalance status"
      - alert: ObjstoreDriveFenced
        expr: objstore_drive_fenced == 1
        labels: {severity: critical}
        annotations:
          summary: "drive {{ $labels.drive }} ({{ $labels.path }}) of {{ $labels.instance }} is fenced and accepts no new shards: objstore admin info shows the cause"
      - alert: ObjstoreDriveStuck
        expr: objstore_drive_stuck_operations > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "drive {{ $labels.drive }} ({{ $labels.path }}) of {{ $labels.instance }} has I/O operations past their deadline"
      - alert: ObjstoreDriveNearlyFull
        expr: objstore_drive_free_bytes / objstore_drive_capacity_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "drive {{ $labels.drive }} ({{ $labels.path }}) of {{ $labels.instance }} has {{ $value | humanizePercentage }} free; below 5 % (10 % on a small drive) it accepts no more shards"
      - alert: ObjstoreShardsLost
        expr: sum by (job) (objstore_repair_lost) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} shards cannot be rebuilt: their objects cannot be read; objstore admin lost lists them"
      - alert: ObjstoreRepairDoesNotEnd
        expr: sum by (job) (objstore_repair_pending) > 0
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "repairs have been pending for 6 hours ({{ $value }} shards now): a drive or node may be down"
      - alert: ObjstoreGroupWithoutLeader
        expr: max by (job, group) (objstore_meta_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "metadata group {{ $labels.group }} has no leader: its keys can be neither read nor written"
      - alert: ObjstoreReplicaStopped
        expr: objstore_meta_stopped == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} stopped its replica of metadata group {{ $labels.group }}: objstore admin info shows the cause and the next action"
      # The count alone would also stop in an idle group. With a short interval, one slow check misses several.
      - alert: ObjstoreHashChecksStopped
        expr: >-
          max by (job, group) (objstore_meta_hash_checks_missed) >= 3
          unless sum by (job, group) (increase(objstore_meta_hash_checks_total[15m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "the replicas of metadata group {{ $labels.group }} no longer compare their rows, so damage would go unnoticed: see objstore admin info"
      - alert: ObjstoreS3RDMASelfTestFailed
        expr: objstore_s3_rdma_self_test_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "port {{ $labels.port }} of {{ $labels.instance }} fails its self-test and serves no S3 over {{ $labels.transport }}: objstore admin info shows the cause"
      - alert: ObjstoreS3RDMAPortSilent
        expr: objstore_s3_rdma_port_silent == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "port {{ $labels.port }} of {{ $labels.instance }} is up but does not reach its clients: objstore admin info names them"
      - alert: ObjstoreS3RDMAClientPathBroken
        expr: sum by (job) (objstore_s3_rdma_port_broken_paths unless objstore_s3_rdma_port_silent == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "some clients answer on only some RDMA ports of a node: objstore admin info names them; check their routes"
      # The series appears with the first event, which increase() does not count. Its absence 10 minutes ago proves
      # an event only if that scrape succeeded. Any event of a node that started since then is recent too.
      - alert: ObjstoreClockOff
        expr: >-
          abs(objstore_clock_offset_seconds) > 5
          or increase(objstore_cluster_events_total{event="raft_clock"}[10m]) > 0
          or objstore_cluster_events_total{event="raft_clock"} and on (job, instance) (
            up offset 10m == 1 unless on (job, instance) objstore_cluster_events_total{event="raft_clock"} offset 10m
            or time() - process_start_time_seconds < 600)
        labels: {severity: warning}
        annotations:
          summary: "the clock of {{ $labels.instance }} is more than 5 s off the other nodes' median"
      # The next alerts repeat warnings of objstore admin info. Their series move with the leader of group 0, and
      # last_over_time keeps that from restarting an alert's wait.
      - alert: ObjstoreCertificateExpiring
        expr: max by (job) (last_over_time(objstore_cluster_warnings{kind="certificate_expiring"}[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "a certificate is near its end: objstore admin info names it"
      - alert: ObjstoreStartWouldFail
        expr: max by (job) (last_over_time(objstore_cluster_warnings{kind="start_would_fail"}[2m])) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "a key or certificate file would fail the next start of a node: restart none, and run objstore admin info"
      # A new cluster has time for its first hourly backup.
      - alert: ObjstoreBackupOverdue
        expr: max by (job) (last_over_time(objstore_cluster_warnings{kind="backup_overdue"}[2m])) > 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "no backup has been saved within OBJ_BACKUP_MAX_AGE: check objstore-backup.timer, or whatever takes them"
      - alert: ObjstoreBackupFailed
        expr: max by (job) (last_over_time(objstore_cluster_warnings{kind="backup_failed"}[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the last backup failed: objstore admin info gives the cause"
      - alert: ObjstoreBackupLacksRoom
        expr: max by (job) (last_over_time(objstore_cluster_warnings{kind="backup_lacks_room"}[2m])) > 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "fewer backups fit than --keep asks for: objstore admin info names the folder"
      # Changing a setting on one node at a time must take less than this.
      - alert: ObjstoreSettingsDiffer
        expr: max by (job) (last_over_time(objstore_cluster_warnings{kind="settings_differ"}[2m])) > 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "nodes differ in a setting that must match: objstore admin info names it"
      - alert: ObjstoreNodeKeysDiffer
        expr: max by (job) (last_over_time(objstore_cluster_warnings{kind="node_keys_differ"}[2m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "nodes seal their drives with different node keys: objstore admin info names them"
      - alert: ObjstoreMasterKeyUnusable
        expr: objstore_kms_key_unusable == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot use the master key: run objstore admin kms status"
      - alert: ObjstoreBucketNearQuota
        expr: max by (job, bucket) ((objstore_bucket_bytes + objstore_bucket_upload_bytes) / objstore_bucket_quota_bytes) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "bucket {{ $labels.bucket }} uses {{ $value | humanizePercentage }} of its quota: find it in objstore admin bucket list, and delete data or raise the quota before writes fail"
      - alert: ObjstoreLifecycleRulesUnreadable
        expr: objstore_lifecycle_unreadable_buckets > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot read the lifecycle rules of {{ $value }} buckets: its log names them under lifecycle_failed"
      # Raise the threshold if OBJ_LIFECYCLE_INTERVAL is longer than a day.
      - alert: ObjstoreLifecycleBehind
        expr: objstore_lifecycle_pass_age_seconds > 2 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not finished the lifecycle scan of a bucket for two days: look for lifecycle_failed in its log"
      # docs/operations/replication.md#check-the-copy says what to do about the next alerts. A backlog's series move with its group's leader,
      # and can be absent for a scrape. last_over_time keeps that from restarting an alert's wait.
      - alert: ObjstoreDeliveryFailing
        expr: max by (job, kind, target) (last_over_time(objstore_backlog_failing[2m])) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "deliveries to target {{ $labels.target }} fail: objstore admin {{ $labels.kind }} status gives the error"
      # For replication, set the threshold to the period of writes that you can afford to lose with this site.
      - alert: ObjstoreBacklogOld
        expr: max by (job, kind, target) (last_over_time(objstore_backlog_age_seconds[2m])) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "target {{ $labels.target }} is {{ $value | humanizeDuration }} behind: run objstore admin {{ $labels.kind }} status"
      - alert: ObjstoreChangeLogOverflowed
        expr: max by (job, kind, bucket, target) (last_over_time(objstore_backlog_missed_changes[2m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "the log of bucket {{ $labels.bucket }} dropped {{ $value }} changes before target {{ $labels.target }} got them: run objstore admin {{ $labels.kind }} status"
      - alert: ObjstoreReplicationIncomplete
        expr: max by (job, bucket) (last_over_time(objstore_backlog_failed_keys[2m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} keys of bucket {{ $labels.bucket }} were not copied: run objstore admin replication status"
      - alert: ObjstoreReplicationPaused
        expr: max by (job, bucket) (last_over_time(objstore_backlog_paused[2m])) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "replication of bucket {{ $labels.bucket }} is paused, so new versions have no copy: run objstore admin replication status"
      - alert: ObjstoreBacklogsUnknown
        expr: objstore_backlog_unknown_groups > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot read the backlogs of {{ $value }} metadata groups that it leads: run objstore admin info"
