# Prometheus alerting rules for a scrape job named "etcd". When one fires, run `etcdctl doctor`.
# Every selector names the job, which the Helm chart replaces with its own.
groups:
  - name: etcd
    rules:
      - alert: EtcdMemberDown
        expr: up{job="etcd"} == 0
        for: 3m
        annotations: {summary: "Prometheus cannot scrape the member."}
      - alert: EtcdMemberOutOfService
        expr: max without (reason) (oxetcd_out_of_service{job="etcd"}) == 1
        for: 3m
        annotations: {summary: "The member runs, but serves no data requests."}
      - alert: EtcdNoLeader
        expr: etcd_server_has_leader{job="etcd"} == 0
        for: 1m
        annotations: {summary: "The member has no leader."}
      - alert: EtcdAlarm
        expr: etcd_debugging_server_alarms{job="etcd"} == 1
        annotations: {summary: "The cluster has an active alarm."}
      - alert: EtcdDataMismatch
        expr: max_over_time(oxetcd_data_mismatch_peers{job="etcd"}[5m]) > 0
        annotations: {summary: "The member's data differs from a peer's."}
      - alert: EtcdNoAgreement
        expr: oxetcd_agreement_age_seconds{job="etcd"} > 300
        annotations: {summary: "No quorum has confirmed the member's data for five minutes."}
      - alert: EtcdFrequentElections
        expr: increase(etcd_server_leader_changes_seen_total{job="etcd"}[1h]) > 3
        annotations: {summary: "The leader changed more than three times in an hour."}
      - alert: EtcdMemberLagging
        expr: etcd_server_proposals_committed_total{job="etcd"} - etcd_server_proposals_applied_total{job="etcd"} > 1000
        for: 5m
        annotations: {summary: "More than 1,000 committed entries wait to be applied."}
      - alert: EtcdSlowFsync
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd"}[5m])) > 0.5
        for: 10m
        annotations: {summary: "The 99th percentile of WAL syncs is above 500 ms."}
      - alert: EtcdSlowPeer
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job="etcd"}[5m])) > 0.15
        for: 10m
        annotations: {summary: "The 99th percentile of round trips to a peer is above 150 ms."}
      - alert: EtcdQuotaNearlyUsed
        expr: etcd_mvcc_db_total_size_in_bytes{job="etcd"} / (etcd_server_quota_backend_bytes{job="etcd"} > 0) > 0.8
        for: 5m
        annotations: {summary: "The database uses more than 80% of its quota."}
      - alert: EtcdPrefixQuotaNearlyUsed
        expr: oxetcd_quota_used{job="etcd"} / (oxetcd_quota_limit{job="etcd"} > 0) > 0.8
        for: 5m
        annotations: {summary: "A key prefix uses more than 80% of its quota."}
      - alert: EtcdMemberRepaired
        expr: increase(oxetcd_repairs_total{job="etcd"}[1h]) > 0
        annotations: {summary: "The member was repaired or resynced in the last hour."}
      - alert: EtcdFileDescriptorsNearlyUsed
        expr: process_open_fds{job="etcd"} / process_max_fds{job="etcd"} > 0.8
        for: 5m
        annotations: {summary: "The member uses more than 80% of its file descriptors."}
      - alert: EtcdHistoryReplaced
        expr: oxetcd_backup_replaced{job="etcd"} == 1
        labels: {severity: critical}
        annotations: {summary: "The backup shows that the cluster's history was replaced."}
      - alert: EtcdBackupStale
        expr: oxetcd_backup_age_seconds{job="etcd"} > 300 or oxetcd_backup_full_age_seconds{job="etcd"} > 13 * 3600
        annotations: {summary: "The backup's newest point or full snapshot is overdue."}
      - alert: EtcdCertificateExpiring
        expr: oxetcd_tls_certificate_expiry_timestamp_seconds{job="etcd"} - time() < 30 * 86400
        annotations: {summary: "A certificate expires within 30 days."}
      - alert: EtcdTlsReloadFailed
        expr: oxetcd_tls_reload_failed{job="etcd"} == 1
        for: 5m
        annotations: {summary: "A replaced TLS file cannot be loaded."}
