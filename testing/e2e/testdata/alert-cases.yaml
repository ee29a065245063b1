# Cases for `promtool test rules`. Each lists all alerts that fire after 15 minutes, or else the forecast at any time.
rule_files: [../../../packaging/helm/oxetcd/monitoring/alerts.yaml]
tests:
  - name: the cluster vanishes
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 1 1 stale}
    promql_expr_test:
      - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="EtcdClusterDown",severity="critical"}', value: 1}
  - name: no member responds
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 0x15}
    promql_expr_test:
      - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="EtcdClusterDown",severity="critical"}', value: 1}
          - {labels: '{alertname="EtcdMemberDown",severity="warning",instance="a"}', value: 1}
  - name: clusters of one job are judged apart, and a zone is no cluster
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",cluster="healthy",zone="1",instance="a"}', values: 1x15}
      - {series: 'up{job="etcd",cluster="healthy",zone="2",instance="b"}', values: 0x15}
      - {series: 'etcd_network_known_peers{job="etcd",cluster="healthy",zone="1",instance="a",Remote="a"}', values: 1x15}
      - {series: 'etcd_network_known_peers{job="etcd",cluster="healthy",zone="1",instance="a",Remote="b"}', values: 1x15}
      - {series: 'up{job="etcd",cluster="dead",instance="c"}', values: 0x15}
      - {series: 'up{job="etcd",namespace="vanished",instance="d"}', values: 1 1 stale}
      - {series: 'up{job="etcd",namespace="short",instance="e"}', values: 1x15}
      - {series: 'etcd_network_known_peers{job="etcd",namespace="short",instance="e",Remote="e"}', values: 1x15}
      - {series: 'etcd_network_known_peers{job="etcd",namespace="short",instance="e",Remote="f"}', values: 1x15}
    promql_expr_test:
      - expr: count by (alertname, namespace, cluster) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="EtcdClusterDown",cluster="dead"}', value: 1}
          - {labels: '{alertname="EtcdClusterDown",namespace="vanished"}', value: 1}
          - {labels: '{alertname="EtcdMemberDown",cluster="dead"}', value: 1}
          - {labels: '{alertname="EtcdMemberDown",cluster="healthy"}', value: 1}
          - {labels: '{alertname="EtcdMemberMissing",namespace="short"}', value: 1}
  - name: a target gets the label of its cluster
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 1 1 stale}
      - {series: 'up{job="etcd",cluster="x",instance="a"}', values: _ _ 1x15}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: a pod is Pending
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 1x15}
      - {series: 'up{job="etcd",instance="b"}', values: 1 1 stale}
      - {series: 'etcd_network_known_peers{job="etcd",instance="a",Remote="a"}', values: 1x15}
      - {series: 'etcd_network_known_peers{job="etcd",instance="a",Remote="b"}', values: 1x15}
    promql_expr_test:
      - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="EtcdMemberMissing",severity="warning"}', value: 1}
  - name: a follower cannot dial the leader
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 1x15}
      - {series: 'oxetcd_leader_unreachable{job="etcd",instance="lasting"}', values: 1x15}
      - {series: 'oxetcd_leader_unreachable{job="etcd",instance="brief"}', values: 0x13 1 1}
    promql_expr_test:
      - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="EtcdLeaderUnreachable",severity="critical",instance="lasting"}', value: 1}
  - name: a repair is reported once, also if the pod's address has changed
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 1x75}
      - {series: 'oxetcd_repairs_total{job="etcd",instance="moved",cause="wal"}', values: _x70 1x5}
      - {series: 'oxetcd_last_repair_timestamp_seconds{job="etcd",instance="moved",cause="wal"}', values: _x70 4190x5}
      - {series: 'oxetcd_repairs_total{job="etcd",instance="stayed",cause="wal"}', values: 0x69 1x5}
      - {series: 'oxetcd_last_repair_timestamp_seconds{job="etcd",instance="stayed",cause="wal"}', values: 0x69 4190x5}
      - {series: 'oxetcd_repairs_total{job="etcd",instance="moved-after-an-old-repair",cause="wal"}', values: _x70 1x5}
      - {series: 'oxetcd_last_repair_timestamp_seconds{job="etcd",instance="moved-after-an-old-repair",cause="wal"}', values: _x70 60x5}
      - {series: 'oxetcd_repairs_total{job="etcd",instance="wrong-clock",cause="wal"}', values: 0x69 1x5}
      - {series: 'oxetcd_last_repair_timestamp_seconds{job="etcd",instance="wrong-clock",cause="wal"}', values: 0x69 900000x5}
      - {series: 'oxetcd_last_repair_timestamp_seconds{job="etcd",instance="wrong-clock-long-ago",cause="wal"}', values: 900000x75}
    promql_expr_test:
      - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []
      - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 75m
        exp_samples:
          - {labels: '{alertname="EtcdMemberRepaired",severity="warning",instance="moved"}', value: 1}
          - {labels: '{alertname="EtcdMemberRepaired",severity="warning",instance="stayed"}', value: 1}
          - {labels: '{alertname="EtcdMemberRepaired",severity="warning",instance="wrong-clock"}', value: 1}
  - name: elections add up over a pod's addresses, but not over members
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 1x15}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd",instance="old",pod="moved"}', values: 1 2 3 3 3 3 stale}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd",instance="new",pod="moved"}', values: _x8 1 2 3x5}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd",instance="a",pod="calm"}', values: 1 2 3x13}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd",instance="calm-host"}', values: 1 2 3x13}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd",instance="other-calm-host"}', values: 1 2 3x13}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd",instance="host"}', values: 1 3 5x13}
    promql_expr_test:
      - expr: count by (alertname, severity, instance, pod) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="EtcdFrequentElections",severity="warning",pod="moved"}', value: 1}
          - {labels: '{alertname="EtcdFrequentElections",severity="warning",instance="host"}', value: 1}
  - name: a member is removed
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 1x15}
      - {series: 'up{job="etcd",instance="b"}', values: 1 1 stale}
      - {series: 'etcd_network_known_peers{job="etcd",instance="a",Remote="a"}', values: 1x15}
      - {series: 'etcd_network_known_peers{job="etcd",instance="a",Remote="b"}', values: 1 1 0x13}
    promql_expr_test:
      - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []
  - name: certificates
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 1x15}
      - {series: 'oxetcd_tls_certificate_expiry_timestamp_seconds{job="etcd",instance="fresh-day"}', values: 86400x15}
      - {series: 'oxetcd_tls_certificate_lifetime_seconds{job="etcd",instance="fresh-day"}', values: 86400x15}
      - {series: 'oxetcd_tls_certificate_expiry_timestamp_seconds{job="etcd",instance="5-of-24-hours"}', values: 18000x15}
      - {series: 'oxetcd_tls_certificate_lifetime_seconds{job="etcd",instance="5-of-24-hours"}', values: 86400x15}
      - {series: 'oxetcd_tls_certificate_expiry_timestamp_seconds{job="etcd",instance="2-of-24-hours"}', values: 7200x15}
      - {series: 'oxetcd_tls_certificate_lifetime_seconds{job="etcd",instance="2-of-24-hours"}', values: 86400x15}
      - {series: 'oxetcd_tls_certificate_expiry_timestamp_seconds{job="etcd",instance="31-of-365-days"}', values: 2678400x15}
      - {series: 'oxetcd_tls_certificate_lifetime_seconds{job="etcd",instance="31-of-365-days"}', values: 31536000x15}
      - {series: 'oxetcd_tls_certificate_expiry_timestamp_seconds{job="etcd",instance="8-of-365-days"}', values: 691200x15}
      - {series: 'oxetcd_tls_certificate_lifetime_seconds{job="etcd",instance="8-of-365-days"}', values: 31536000x15}
    promql_expr_test:
      - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="EtcdCertificateExpiring",severity="warning",instance="5-of-24-hours"}', value: 1}
          - {labels: '{alertname="EtcdCertificateExpiring",severity="warning",instance="2-of-24-hours"}', value: 1}
          - {labels: '{alertname="EtcdCertificateExpiring",severity="warning",instance="8-of-365-days"}', value: 1}
          - {labels: '{alertname="EtcdCertificateNearlyExpired",severity="critical",instance="2-of-24-hours"}', value: 1}
  - name: backups
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 1x15}
      - {series: 'oxetcd_backup_full_age_seconds{job="etcd",instance="daily"}', values: 80000x15}
      - {series: 'oxetcd_backup_stale{job="etcd",instance="daily"}', values: 0x15}
      - {series: 'oxetcd_backup_full_age_seconds{job="etcd",instance="hourly"}', values: 9000x15}
      - {series: 'oxetcd_backup_stale{job="etcd",instance="hourly"}', values: 1x15}
    promql_expr_test:
      - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="EtcdBackupStale",severity="warning",instance="hourly"}', value: 1}
  - name: a failing backup raises one alert for each cause
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 1x15}
      - {series: 'oxetcd_backup_failing{job="etcd",instance="a"}', values: 1x15}
      - {series: 'oxetcd_backup_stale{job="etcd",instance="a"}', values: 0x15}
      - {series: 'oxetcd_backup_failing{job="etcd",instance="stale"}', values: 1x15}
      - {series: 'oxetcd_backup_stale{job="etcd",instance="stale"}', values: 1x15}
      - {series: 'oxetcd_backup_failing{job="etcd",instance="replaced"}', values: 1x15}
      - {series: 'oxetcd_backup_replaced{job="etcd",instance="replaced"}', values: 1x15}
      - {series: 'oxetcd_backup_failing{job="etcd",instance="brief"}', values: 0x13 1 1}
    promql_expr_test:
      - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="EtcdBackupFailing",severity="warning",instance="a"}', value: 1}
          - {labels: '{alertname="EtcdBackupStale",severity="warning",instance="stale"}', value: 1}
          - {labels: '{alertname="EtcdHistoryReplaced",severity="critical",instance="replaced"}', value: 1}
  - name: round trips of 200 ms
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 1x15}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd",instance="default",To="b",le="0.2048"}', values: 0+9x15}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd",instance="default",To="b",le="+Inf"}', values: 0+9x15}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd",instance="distant",To="b",le="0.2048"}', values: 0+9x15}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd",instance="distant",To="b",le="+Inf"}', values: 0+9x15}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd",instance="go",To="b",le="0.2048"}', values: 0+9x15}
      - {series: 'etcd_network_peer_round_trip_time_seconds_bucket{job="etcd",instance="go",To="b",le="+Inf"}', values: 0+9x15}
      - {series: 'oxetcd_heartbeat_interval_seconds{job="etcd",instance="default"}', values: 0.1x15}
      - {series: 'oxetcd_heartbeat_interval_seconds{job="etcd",instance="distant"}', values: 0.2x15}
    promql_expr_test:
      - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="EtcdSlowPeer",severity="warning",instance="default"}', value: 1}
          - {labels: '{alertname="EtcdSlowPeer",severity="warning",instance="go"}', value: 1}
  - name: separate clusters
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 1x15}
      - {series: 'etcd_server_is_leader{job="etcd",instance="a",pod="a"}', values: 1x15}
      - {series: 'etcd_server_is_leader{job="etcd",instance="b",pod="b"}', values: 1x15}
    promql_expr_test:
      - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="EtcdSeparateClusters",severity="critical"}', value: 1}
  - name: a watcher lags for longer than a replay takes
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 1x15}
      - {series: 'oxetcd_watch_lag_revisions{job="etcd",instance="a"}', values: 10001x15}
      - {series: 'oxetcd_watch_lag_revisions{job="etcd",instance="busy"}', values: 10000x15}
      - {series: 'oxetcd_watch_lag_revisions{job="etcd",instance="replay"}', values: 0x12 900000x2}
    promql_expr_test:
      - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="EtcdWatchLagging",severity="warning",instance="a"}', value: 1}
  - name: separate backup stores
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 1x15}
      - {series: 'oxetcd_backup_is_uploader{job="etcd",instance="a",pod="a"}', values: 1x15}
      - {series: 'oxetcd_backup_is_uploader{job="etcd",instance="b",pod="b"}', values: 1x15}
      - {series: 'oxetcd_backup_stale{job="etcd",instance="a",pod="a"}', values: 0x15}
      - {series: 'oxetcd_backup_stale{job="etcd",instance="b",pod="b"}', values: 0x15}
    promql_expr_test:
      - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="EtcdBackupNotShared",severity="warning"}', value: 1}
  - name: a label tells two clusters apart
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 1x15}
      - {series: 'etcd_server_is_leader{job="etcd",instance="a",team="a"}', values: 1x15}
      - {series: 'etcd_server_is_leader{job="etcd",instance="b",team="b"}', values: 1x15}
      - {series: 'oxetcd_backup_is_uploader{job="etcd",instance="a",team="a"}', values: 1x15}
      - {series: 'oxetcd_backup_is_uploader{job="etcd",instance="b",team="b"}', values: 1x15}
    promql_expr_test:
      - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: []
  - name: the former uploader cannot reach the store
    interval: 1m
    input_series:
      - {series: 'up{job="etcd",instance="a"}', values: 1x15}
      - {series: 'oxetcd_backup_is_uploader{job="etcd",instance="a",pod="a"}', values: 1x15}
      - {series: 'oxetcd_backup_is_uploader{job="etcd",instance="b",pod="b"}', values: 1x15}
      - {series: 'oxetcd_backup_stale{job="etcd",instance="a",pod="a"}', values: 1x15}
    promql_expr_test:
      - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="EtcdBackupStale",severity="warning",instance="a"}', value: 1}
  - name: the database grows between hourly compactions, and keeps half of it
    interval: 5m
    input_series:
      - {series: 'etcd_server_quota_backend_bytes{job="etcd",instance="a"}', values: 1000x200}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd",instance="a"}', values: 100+25x11 250+25x11 400+25x11}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertname="EtcdQuotaForecast",alertstate="firing"}[1d]))
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="EtcdQuotaForecast"}', value: 1}
  - name: hourly compactions undo the growth
    interval: 5m
    input_series:
      - {series: 'etcd_server_quota_backend_bytes{job="etcd",instance="a"}', values: 1000x200}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd",instance="a"}', values: 100+55x11 100+55x11 100+55x11 100+55x11 100+55x11}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertname="EtcdQuotaForecast",alertstate="firing"}[1d]))
        eval_time: 5h
        exp_samples: []
  - name: compactions every three hours undo the growth, after a first cycle
    interval: 5m
    input_series:
      - {series: 'etcd_server_quota_backend_bytes{job="etcd",instance="a"}', values: 1000x200}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd",instance="a"}', values: 625 100+15x35 100+15x35 100+15x35}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertname="EtcdQuotaForecast",alertstate="firing"}[1d]))
        eval_time: 9h
        exp_samples: []
  - name: an import ends
    interval: 5m
    input_series:
      - {series: 'etcd_server_quota_backend_bytes{job="etcd",instance="a"}', values: 1000x200}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="etcd",instance="a"}', values: 0 100 200 300 400x60}
    promql_expr_test:
      - expr: count by (alertname) (count_over_time(ALERTS{alertname="EtcdQuotaForecast",alertstate="firing"}[1d]))
        eval_time: 5h
        exp_samples: []
