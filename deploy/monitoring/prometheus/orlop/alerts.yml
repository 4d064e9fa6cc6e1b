# Alerts for Orlop. They need the target labels job="orlop", cluster, and instance, which is the
# node's name. docs/operating/runbook.md says what to do about each.
groups:
  - name: orlop-availability
    rules:
      - alert: OrlopNodeDown
        expr: up{job="orlop"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }} of {{ $labels.cluster }}."
          runbook_url: docs/operating/runbook.md#orlopnodedown

      # The node has already waited for `thread-timeout`.
      - alert: OrlopThreadStuck
        expr: orlop_io_threads_stuck > 0
        labels: {severity: critical}
        annotations:
          summary: "An I/O thread of {{ $labels.instance }} of {{ $labels.cluster }} is stuck."
          runbook_url: docs/operating/runbook.md#orlopthreadstuck

      # Not `increase`, which would miss a violation before the first scrape.
      - alert: OrlopInvariantViolated
        expr: orlop_invariant_violations_total > 0
        labels: {severity: warning}
        annotations:
          summary: "An internal check has failed on {{ $labels.instance }}."
          runbook_url: docs/operating/runbook.md#orlopinvariantviolated

      # Without targets, no other alert can fire.
      - alert: OrlopTargetsMissing
        expr: absent(up{job="orlop"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus has no Orlop nodes to scrape."
          runbook_url: docs/operating/runbook.md#orloptargetsmissing

      - alert: OrlopNoMajority
        expr: max by (cluster) (orlop_cluster_has_majority) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.cluster }} reaches a majority of the members."
          runbook_url: docs/operating/runbook.md#orlopnomajority

      - alert: OrlopNodeIsolated
        expr: |
          orlop_cluster_has_majority == 0
          and on (cluster) max by (cluster) (orlop_cluster_has_majority) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.cluster }} is cut off from the majority."
          runbook_url: docs/operating/runbook.md#orlopnodeisolated

      # A node that is cut off takes all others for dead, so only the view of the majority counts.
      - alert: OrlopPartitionsUnavailable
        expr: |
          max by (cluster) (
            orlop_cluster_degraded_partitions{state="unavailable"}
            and on (cluster, instance) orlop_cluster_has_majority == 1
          ) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.cluster }} have no reachable owner."
          runbook_url: docs/operating/runbook.md#orloppartitionsunavailable

      - alert: OrlopUnderReplicated
        expr: |
          max by (cluster) (
            orlop_cluster_degraded_partitions{state="under_replicated"}
            and on (cluster, instance) orlop_cluster_has_majority == 1
          ) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.cluster }} are under-replicated."
          runbook_url: docs/operating/runbook.md#orlopunderreplicated

      # After a dead node is forgotten, all remaining owners are reachable, but there are too few.
      - alert: OrlopTooFewOwners
        expr: max by (cluster) (orlop_cluster_lost_copies) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Each key of {{ $labels.cluster }} lacks {{ $value }} of its copies."
          runbook_url: docs/operating/runbook.md#orloptoofewowners

      - alert: OrlopSecondCluster
        expr: max by (cluster) (orlop_cluster_foreign_nodes) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Two separate clusters are named {{ $labels.cluster }}."
          runbook_url: docs/operating/runbook.md#orlopsecondcluster

      - alert: OrlopNodeRecovering
        expr: orlop_replica_recovering == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.cluster }} is still recovering."
          runbook_url: docs/operating/runbook.md#orlopnoderecovering

      # Writes for a peer that is down wait as hints, and OrlopNodeDown reports that peer.
      - alert: OrlopReplicationLag
        expr: |
          max by (cluster, peer) (orlop_replication_lag_seconds) > 30
          unless on (cluster, peer)
            label_replace(up{job="orlop"} == 0, "peer", "$1", "instance", "(.*)")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.peer }} of {{ $labels.cluster }} is
            {{ $value | humanizeDuration }} behind.
          runbook_url: docs/operating/runbook.md#orlopreplicationlag

      - alert: OrlopRemoteLag
        expr: |
          max by (cluster, remote) (orlop_remote_lag_seconds) > 60
          or min by (cluster, remote) (orlop_remote_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Replication from {{ $labels.cluster }} to {{ $labels.remote }} lags or is down."
          runbook_url: docs/operating/runbook.md#orlopremotelag

      # Counts the shards that do have a leader: one whose voters are all down has no series.
      - alert: OrlopShardWithoutLeader
        expr: |
          max by (cluster) (orlop_strong_shards) - (
            sum by (cluster) (max by (cluster, shard) (orlop_strong_has_leader))
            or 0 * max by (cluster) (orlop_strong_shards)
          ) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} shards of {{ $labels.cluster }} have no leader."
          runbook_url: docs/operating/runbook.md#orlopshardwithoutleader

      # A shard rejects the write that would exceed its quota, so it seldom reaches all of it.
      - alert: OrlopShardFull
        expr: |
          count by (cluster) (
            max by (cluster, shard) (orlop_strong_bytes / orlop_strong_quota_bytes) > 0.9
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} shards of {{ $labels.cluster }} use over 90 % of their quota."
          runbook_url: docs/operating/runbook.md#orlopshardfull

      - alert: OrlopQuotaAlmostFull
        expr: max by (cluster, database) (orlop_database_quota_used_ratio) > 0.8
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            Database {{ $labels.database }} of {{ $labels.cluster }} uses
            {{ $value | humanizePercentage }} of its quota.
          runbook_url: docs/operating/runbook.md#orlopquotaalmostfull

      - alert: OrlopQuotaRefusingWrites
        expr: sum by (cluster, database) (increase(orlop_database_refused_writes_total[5m])) > 0
        labels: {severity: critical}
        annotations:
          summary: >-
            The quota of database {{ $labels.database }} of {{ $labels.cluster }} refuses writes.
          runbook_url: docs/operating/runbook.md#orlopquotarefusingwrites

      - alert: OrlopDefaultLevelDiffers
        expr: count by (cluster) (count by (cluster, consistency) (orlop_info)) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The nodes of {{ $labels.cluster }} have different default consistency levels."
          runbook_url: docs/operating/runbook.md#orlopdefaultleveldiffers

  - name: orlop-node
    rules:
      - alert: OrlopDiskSpaceLow
        expr: (orlop_disk_free_bytes - orlop_disk_reserved_bytes) / orlop_disk_size_bytes < 0.15
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The disk of {{ $labels.instance }} of {{ $labels.cluster }} has
            {{ $value | humanizePercentage }} of its space left.
          runbook_url: docs/operating/runbook.md#orlopdiskspacelow

      # The counter reveals a disk that fills up and is freed again between scrapes.
      - alert: OrlopDiskFull
        expr: |
          max without (state) (orlop_log_state{state=~"short|full|abandoned"}) == 1
          or increase(orlop_log_full_total[5m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} of {{ $labels.cluster }} is full."
          runbook_url: docs/operating/runbook.md#orlopdiskfull

      # The state lasts until a restart, so there is nothing to wait for.
      - alert: OrlopDiskFailed
        expr: max without (state) (orlop_log_state{state=~"failed|hung"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} of {{ $labels.cluster }} has failed."
          runbook_url: docs/operating/runbook.md#orlopdiskfailed

      - alert: OrlopClockSkew
        expr: orlop_clock_skew_exceeded == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The clock of {{ $labels.instance }} of {{ $labels.cluster }} is off."
          runbook_url: docs/operating/runbook.md#orlopclockskew

      # The only sign of clock skew between two nodes, neither of which can tell that it is wrong.
      - alert: OrlopFutureWritesRejected
        expr: rate(orlop_replication_future_writes_rejected_total[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} of {{ $labels.cluster }} rejects writes of a peer
            whose clock is ahead.
          runbook_url: docs/operating/runbook.md#orlopfuturewritesrejected

  - name: orlop-workload
    rules:
      # A full cache always evicts, so this compares with an earlier hour. The last condition
      # ensures that the whole hour was recorded, and that the node has not restarted since.
      - alert: OrlopEvictionSurge
        expr: |
          sum without (cause) (rate(orlop_evictions_total[10m])) > 100
          and sum without (cause) (rate(orlop_evictions_total[10m]))
            > 3 * sum without (cause) (rate(orlop_evictions_total[1h] offset 30m))
          and process_start_time_seconds{job="orlop"}
            == process_start_time_seconds{job="orlop"} offset 90m
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} of {{ $labels.cluster }} evicts
            {{ $value | humanize }} items per second, over three times as many as before.
          runbook_url: docs/operating/runbook.md#orlopevictionsurge

      # A few failures among a few requests are noise, so it takes more than one per second.
      # The keepalives of idle clients and near caches would hide the failures of the others.
      - alert: OrlopRequestsFailing
        expr: |
          (sum by (cluster) (rate(orlop_requests_total{outcome=~"error|refused"}[5m])) > 1)
            / sum by (cluster) (rate(orlop_requests_total{command!~"ping|sync_changes"}[5m]))
          > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $value | humanizePercentage }} of the requests to {{ $labels.cluster }}
            fail or are refused.
          runbook_url: docs/operating/runbook.md#orloprequestsfailing

      # The ratio of a few reads is noise, so both periods need more than ten reads per second.
      - alert: OrlopHitRatioFalling
        expr: |
          sum by (cluster) (rate(orlop_hits_total[10m])) / (
            sum by (cluster) (rate(orlop_hits_total[10m]) + rate(orlop_misses_total[10m])) > 10
          )
          < 0.8 * sum by (cluster) (rate(orlop_hits_total[1h] offset 30m)) / (
            sum by (cluster) (
              rate(orlop_hits_total[1h] offset 30m) + rate(orlop_misses_total[1h] offset 30m)
            ) > 10
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            The hit ratio of {{ $labels.cluster }} has fallen to
            {{ $value | humanizePercentage }}.
          runbook_url: docs/operating/runbook.md#orlophitratiofalling

  - name: orlop-backups
    rules:
      # A backup that another node takes in place of a failed one ends the failure.
      - alert: OrlopBackupFailing
        expr: |
          max by (cluster) (orlop_backup_failing) == 1
          or max by (cluster) (orlop_backup_overdue_seconds) > 6 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The scheduled backups of {{ $labels.cluster }} are failing.
          runbook_url: docs/operating/runbook.md#orlopbackupfailing

  - name: orlop-security
    rules:
      # Scrapes fail once the certificate has expired. The last known value keeps the alert firing,
      # unless the node is no longer a target.
      - alert: OrlopCertificateExpiresSoon
        expr: |
          last_over_time(orlop_tls_certificate_expiry_timestamp_seconds[1d]) - time()
            < 21 * 86400
          and on (cluster, instance) up{job="orlop"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The certificate of {{ $labels.instance }} of {{ $labels.cluster }} has
            less than 21 days left.
          runbook_url: docs/operating/runbook.md#orlopcertificateexpiressoon

      - alert: OrlopCertificateExpiryImminent
        expr: |
          last_over_time(orlop_tls_certificate_expiry_timestamp_seconds[1d]) - time()
            < 3 * 86400
          and on (cluster, instance) up{job="orlop"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            The certificate of {{ $labels.instance }} of {{ $labels.cluster }} has
            less than 3 days left.
          runbook_url: docs/operating/runbook.md#orlopcertificateexpiryimminent

      # During a back-off, further guesses are counted under login_backoff.
      - alert: OrlopFailedLogins
        expr: |
          sum by (cluster) (increase(
            orlop_refusals_total{rule=~"authentication|client_certificate|login_backoff"}[5m]
          )) > 30
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} logins to {{ $labels.cluster }} failed in five minutes."
          runbook_url: docs/operating/runbook.md#orlopfailedlogins
