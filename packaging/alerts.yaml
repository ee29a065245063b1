# Prometheus alerting rules for a scrape job named "etcd". When one fires, run `etcdctl doctor`.
groups:
  - name: etcd
    rules:
      - alert: EtcdMemberDown
        expr: up{job="etcd"} == 0
        for: 3m
      - alert: EtcdMemberOutOfService
        expr: max without (reason) (oxetcd_out_of_service) == 1
        for: 3m
      - alert: EtcdNoLeader
        expr: etcd_server_has_leader == 0
        for: 1m
      - alert: EtcdAlarm
        expr: etcd_debugging_server_alarms == 1
      - alert: EtcdDataMismatch
        expr: max_over_time(oxetcd_data_mismatch_peers[5m]) > 0
      - alert: EtcdNoAgreement
        expr: oxetcd_agreement_age_seconds > 300
      - alert: EtcdFrequentElections
        expr: increase(etcd_server_leader_changes_seen_total[1h]) > 3
      - alert: EtcdMemberLagging
        expr: etcd_server_proposals_committed_total - etcd_server_proposals_applied_total > 1000
        for: 5m
      - alert: EtcdSlowFsync
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
      - alert: EtcdSlowPeer
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket[5m])) > 0.15
        for: 10m
      - alert: EtcdQuotaNearlyUsed
        expr: etcd_mvcc_db_total_size_in_bytes / (etcd_server_quota_backend_bytes > 0) > 0.8
        for: 5m
      - alert: EtcdMemberRepaired
        expr: increase(oxetcd_repairs_total[1h]) > 0
      - alert: EtcdFileDescriptorsNearlyUsed
        expr: process_open_fds{job="etcd"} / process_max_fds{job="etcd"} > 0.8
        for: 5m
      - alert: EtcdHistoryReplaced
        expr: oxetcd_backup_replaced == 1
        labels: {severity: critical}
      - alert: EtcdBackupStale
        expr: oxetcd_backup_age_seconds > 300 or oxetcd_backup_full_age_seconds > 13 * 3600
      - alert: EtcdCertificateExpiring
        expr: oxetcd_tls_certificate_expiry_timestamp_seconds - time() < 30 * 86400
      - alert: EtcdTlsReloadFailed
        expr: oxetcd_tls_reload_failed == 1
        for: 5m
