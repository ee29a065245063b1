# Prometheus alerting rules for a scrape job named "etcd". When one fires, run `etcdctl doctor`.
# Every selector names the job, which the Helm chart replaces with its own.
# If the job has several clusters, the target label `cluster` or `namespace` tells them apart.
groups:
  - name: etcd
    rules:
      # The range finds a cluster whose targets have all vanished, while the job has others.
      # A target that only got other labels has not vanished.
      - alert: EtcdClusterDown
        expr: >-
          group by (job, namespace, cluster) (
            up{job="etcd"} or (max_over_time(up{job="etcd"}[1h]) unless on (instance) up{job="etcd"}))
          unless group by (job, namespace, cluster) (up{job="etcd"} == 1)
          or on (job) absent(up{job="etcd"})
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus finds no member of the cluster, or can scrape none."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdclusterdown"
      # A pod without an address is no target, so it has no `up`. The chart also compares with `replicas`.
      - alert: EtcdMemberMissing
        expr: >-
          count by (job, namespace, cluster) (up{job="etcd"})
          < max by (job, namespace, cluster) (sum without (Remote) (etcd_network_known_peers{job="etcd"}))
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "A member is not among Prometheus's targets, as with a Pending pod."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdmembermissing"
      - alert: EtcdMemberDown
        expr: up{job="etcd"} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape the member."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdmemberdown"
      - alert: EtcdMemberOutOfService
        expr: max without (reason) (oxetcd_out_of_service{job="etcd"}) == 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "The member runs, but serves no data requests."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdmemberoutofservice"
      - alert: EtcdNoLeader
        expr: etcd_server_has_leader{job="etcd"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The member has no leader."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdnoleader"
      - alert: EtcdLeaderUnreachable
        expr: oxetcd_leader_unreachable{job="etcd"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The member cannot dial its leader, so lease renewals through it can time out."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdleaderunreachable"
      # `without` lists the labels that differ between members. Any other label tells clusters apart.
      - alert: EtcdSeparateClusters
        expr: sum without (instance, pod) (etcd_server_is_leader{job="etcd"}) > 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Several members are leaders, so they form separate clusters."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdseparateclusters"
      - alert: EtcdAlarm
        expr: etcd_debugging_server_alarms{job="etcd"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The cluster has an active alarm."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdalarm"
      - alert: EtcdDataMismatch
        expr: max_over_time(oxetcd_data_mismatch_peers{job="etcd"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The member's data differs from a peer's."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcddatamismatch"
      - alert: EtcdNoAgreement
        expr: oxetcd_agreement_age_seconds{job="etcd"} > 300
        labels: {severity: warning}
        annotations:
          summary: "No quorum has confirmed the member's data for five minutes."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdnoagreement"
      # A pod has a series for each of its addresses. `on (pod) vector(0)` matches the members without a pod.
      - alert: EtcdFrequentElections
        expr: >-
          sum without (instance) (increase(etcd_server_leader_changes_seen_total{job="etcd"}[1h])) > 3
          unless on (pod) vector(0)
          or increase(etcd_server_leader_changes_seen_total{job="etcd"}[1h]) > 3 and on (pod) vector(0)
        labels: {severity: warning}
        annotations:
          summary: "The leader changed more than three times in an hour."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdfrequentelections"
      - alert: EtcdMemberLagging
        expr: etcd_server_proposals_committed_total{job="etcd"} - etcd_server_proposals_applied_total{job="etcd"} > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "More than 1,000 committed entries wait to be applied."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdmemberlagging"
      - alert: EtcdWatchLagging
        expr: oxetcd_watch_lag_revisions{job="etcd"} > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A watcher lags by more than 10,000 revisions."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdwatchlagging"
      - alert: EtcdSlowFsync
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd"}[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The 99th percentile of WAL syncs is above 500 ms."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdslowfsync"
      # A raised heartbeat interval allows 1.5 times its length, which the histogram's buckets can double.
      - alert: EtcdSlowPeer
        expr: >-
          histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job="etcd"}[5m])) > 0.15
          unless histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job="etcd"}[5m]))
          <= ignoring (To) group_left () 3 * (oxetcd_heartbeat_interval_seconds{job="etcd"} > 0.1)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The 99th percentile of round trips to a peer is above 150 ms, and too long for the heartbeat interval."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdslowpeer"
      - alert: EtcdQuotaNearlyUsed
        expr: etcd_mvcc_db_total_size_in_bytes{job="etcd"} / (etcd_server_quota_backend_bytes{job="etcd"} > 0) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The database uses more than 80% of its quota."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdquotanearlyused"
      # The growth is that of each hour's lowest use, which a compaction restores. The use must also be at
      # a new high, unlike after an import, or between rarer compactions.
      - alert: EtcdQuotaForecast
        expr: >-
          max_over_time(etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd"}[30m])
          + 4 * (min_over_time(etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd"}[1h])
          - min_over_time(etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd"}[1h] offset 1h))
          > (etcd_server_quota_backend_bytes{job="etcd"} > 0)
          and max_over_time(etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd"}[30m])
          > 1.02 * max_over_time(etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd"}[1d] offset 30m)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "At its present growth, the database reaches its quota within 4 hours."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdquotaforecast"
      - alert: EtcdPrefixQuotaNearlyUsed
        expr: oxetcd_quota_used{job="etcd"} / (oxetcd_quota_limit{job="etcd"} > 0) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A key prefix uses more than 80% of its quota."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdprefixquotanearlyused"
      # The time is for a pod that returns with another address, so that its count is a new series.
      # The count is for a member whose clock is wrong.
      - alert: EtcdMemberRepaired
        expr: >-
          abs(time() - (oxetcd_last_repair_timestamp_seconds{job="etcd"} > 0)) < 3600
          or increase(oxetcd_repairs_total{job="etcd"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The member was repaired or resynced in the last hour."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdmemberrepaired"
      - alert: EtcdFileDescriptorsNearlyUsed
        expr: process_open_fds{job="etcd"} / process_max_fds{job="etcd"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The member uses more than 80% of its file descriptors."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdfiledescriptorsnearlyused"
      - alert: EtcdHistoryReplaced
        expr: oxetcd_backup_replaced{job="etcd"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The backup shows that the cluster's history was replaced."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdhistoryreplaced"
      - alert: EtcdBackupStale
        expr: oxetcd_backup_stale{job="etcd"} == 1
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: "The backup's newest point or full snapshot is overdue."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdbackupstale"
      # The other two alerts cover their own causes.
      - alert: EtcdBackupFailing
        expr: >-
          oxetcd_backup_failing{job="etcd"} == 1
          unless oxetcd_backup_stale{job="etcd"} == 1
          unless oxetcd_backup_replaced{job="etcd"} == 1
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: "The backup fails, or a restore of its newest point would."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdbackupfailing"
      # A member that cannot reach the store does not learn that another has taken over the uploads.
      - alert: EtcdBackupNotShared
        expr: sum without (instance, pod) (oxetcd_backup_is_uploader{job="etcd"} unless oxetcd_backup_stale{job="etcd"} == 1) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Several members upload the backup, so they do not share one store."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdbackupnotshared"
      - alert: EtcdCertificateExpiring
        expr: >-
          oxetcd_tls_certificate_expiry_timestamp_seconds{job="etcd"} - time()
          < clamp_max(oxetcd_tls_certificate_lifetime_seconds{job="etcd"} / 4, 30 * 86400)
        labels: {severity: warning}
        annotations:
          summary: "A certificate has less than 30 days and a quarter of its lifetime left."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdcertificateexpiring"
      - alert: EtcdCertificateNearlyExpired
        expr: >-
          oxetcd_tls_certificate_expiry_timestamp_seconds{job="etcd"} - time()
          < clamp_max(oxetcd_tls_certificate_lifetime_seconds{job="etcd"} / 10, 7 * 86400)
        labels: {severity: critical}
        annotations:
          summary: "A certificate has less than 7 days and a tenth of its lifetime left."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdcertificatenearlyexpired"
      - alert: EtcdTlsReloadFailed
        expr: oxetcd_tls_reload_failed{job="etcd"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A replaced TLS file cannot be loaded."
          runbook_url: "file:///usr/share/doc/oxetcd/docs/alerts.md#etcdtlsreloadfailed"
