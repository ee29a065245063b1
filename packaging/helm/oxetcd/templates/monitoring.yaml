{{- if .Values.monitoring.enabled }}
{{- $job := printf "{job=\"%s/%s\"}" .Release.Namespace (include "oxetcd.name" .) }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "oxetcd.name" . }}
  labels:
    {{- merge (include "oxetcd.labels" . | fromYaml) .Values.monitoring.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "oxetcd.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "oxetcd.name" . }}
  labels:
    {{- merge (include "oxetcd.labels" . | fromYaml) .Values.monitoring.labels | toYaml | nindent 4 }}
spec:
  groups:
    - name: etcd
      rules:
        - alert: EtcdMemberDown
          expr: up{{ $job }} == 0
          for: 3m
        - alert: EtcdMemberOutOfService
          expr: max without (reason) (oxetcd_out_of_service{{ $job }}) == 1
          for: 3m
        - alert: EtcdNoLeader
          expr: etcd_server_has_leader{{ $job }} == 0
          for: 1m
        - alert: EtcdAlarm
          expr: etcd_debugging_server_alarms{{ $job }} == 1
        - alert: EtcdDataMismatch
          expr: max_over_time(oxetcd_data_mismatch_peers{{ $job }}[5m]) > 0
        - alert: EtcdNoAgreement
          expr: oxetcd_agreement_age_seconds{{ $job }} > 300
        - alert: EtcdMemberRepaired
          expr: increase(oxetcd_repairs_total{{ $job }}[1h]) > 0
        - alert: EtcdFrequentElections
          expr: increase(etcd_server_leader_changes_seen_total{{ $job }}[1h]) > 3
        - alert: EtcdSlowFsync
          expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{{ $job }}[5m])) > 0.5
          for: 10m
        - alert: EtcdQuotaNearlyUsed
          expr: etcd_mvcc_db_total_size_in_bytes{{ $job }} / (etcd_server_quota_backend_bytes{{ $job }} > 0) > 0.8
          for: 5m
        {{- if .Values.backup.url }}
        - alert: EtcdHistoryReplaced
          expr: oxetcd_backup_replaced{{ $job }} == 1
          labels: {severity: critical}
        - alert: EtcdBackupStale
          expr: oxetcd_backup_age_seconds{{ $job }} > 300 or oxetcd_backup_full_age_seconds{{ $job }} > 13 * 3600
        {{- end }}
        - alert: EtcdCertificateExpiring
          expr: oxetcd_tls_certificate_expiry_timestamp_seconds{{ $job }} - time() < 30 * 86400
{{- end }}
