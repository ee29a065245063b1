{{- if include "oxetcd.isOn" .Values.monitoring.enabled }}
{{- $job := printf "%s/%s" .Release.Namespace (include "oxetcd.name" .) }}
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
  {{- $alerts := .Files.Get "monitoring/alerts.yaml" | replace `job="etcd"` (printf "job=%q" $job) | fromYaml }}
  {{- /* A pod that has never run is no member yet, so its peers do not miss it. */}}
  {{- range (first $alerts.groups).rules }}
  {{- if eq .alert "EtcdMemberMissing" }}
  {{- $_ := set . "expr" (printf "count by (job, namespace, cluster) (up{job=%q}) < %d or %s" $job (int $.Values.replicas) .expr) }}
  {{- end }}
  {{- end }}
  {{- toYaml $alerts | nindent 2 }}
---
{{- /* Releases that share a Grafana need distinct IDs, titles and file names. */}}
{{- $dashboard := .Files.Get "monitoring/dashboard.json" | replace `"etcd"` (quote $job) | fromJson }}
{{- $uid := printf "oxetcd-%s" (sha256sum $job | trunc 16) }}
{{- $_ := set $dashboard "uid" $uid }}
{{- $_ = set $dashboard "title" (printf "oxetcd %s" $job) }}
{{- /* As in EtcdMemberMissing. The replicas count only while this release's job is selected. */}}
{{- range $dashboard.panels }}
{{- if eq .title "Members down" }}
{{- $target := first .targets }}
{{- $missing := printf `%d - sum(up{job="$job",job=%q})` (int $.Values.replicas) $job }}
{{- $_ := set $target "expr" (printf "(%s) > (%s) or %s" $missing $target.expr $target.expr) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "oxetcd.name" . }}-dashboard
  labels:
    {{- merge (include "oxetcd.labels" . | fromYaml) .Values.monitoring.labels (dict "grafana_dashboard" "1") | toYaml | nindent 4 }}
data:
  {{ $uid }}.json: |
    {{- toPrettyJson $dashboard | nindent 4 }}
{{- end }}
