{{/* Leaves room for the suffixes that a StatefulSet adds to its labels. */}}
{{- define "oxetcd.toName" -}}
{{- toString . | replace "." "-" | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{- define "oxetcd.name" -}}
{{- .Values.fullnameOverride | default .Release.Name | include "oxetcd.toName" -}}
{{- end -}}

{{/* Empty for a switch that is off, also if it is quoted. */}}
{{- define "oxetcd.isOn" -}}
{{- if and . (not (regexMatch "(?i)^(false|no|off|0)$" (toString .))) -}}
true
{{- end -}}
{{- end -}}

{{- define "oxetcd.selector" -}}
app.kubernetes.io/name: oxetcd
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "oxetcd.labels" -}}
{{ include "oxetcd.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* The flags. They are the same from three replicas on, so scaling restarts no member. */}}
{{- define "oxetcd.args" -}}
{{- $name := include "oxetcd.name" . -}}
{{- $suffix := printf "%s.svc.%s" .Release.Namespace .Values.clusterDomain -}}
{{- $domain := printf "%s-peers.%s" $name $suffix -}}
{{- $client := ternary "http" "https" (empty .Values.tls.serverSecret) -}}
{{- $peer := ternary "http" "https" (empty .Values.tls.peerSecret) -}}
{{- $initial := list -}}
{{- $join := list -}}
{{- $isSole := eq (int .Values.replicas) 1 -}}
{{- range until (ternary 1 3 $isSole) -}}
{{- $initial = append $initial (printf "%s-%d=%s://%s-%d.%s:2380" $name . $peer $name . $domain) -}}
{{- $join = append $join (printf "%s://%s-%d.%s:2379" $client $name . $domain) -}}
{{- end -}}
{{- $join = append $join (printf "%s://%s.%s:2379" $client $name $suffix) -}}
- --name=$(POD_NAME)
- --data-dir=/var/lib/etcd/data
- --listen-client-urls={{ $client }}://0.0.0.0:2379
- --advertise-client-urls={{ $client }}://$(POD_NAME).{{ $domain }}:2379
- --listen-peer-urls={{ $peer }}://0.0.0.0:2380
- --initial-advertise-peer-urls={{ $peer }}://$(POD_NAME).{{ $domain }}:2380
- --listen-metrics-urls=http://0.0.0.0:2381
- --initial-cluster={{ join "," $initial }}
{{- if not $isSole }}
- --join={{ join "," $join }}
{{- if .Values.tls.serverSecret }}
- --join-cert=/etc/etcd/join/tls.crt
- --join-key=/etc/etcd/join/tls.key
- --join-cacert=/etc/etcd/server/ca.crt
{{- end }}
{{- if .Values.auth.passwordSecret }}
- {{ printf "--join-user=%s" .Values.auth.user | quote }}
- --join-password-file=/etc/etcd/auth/password
{{- end }}
{{- end }}
{{- if .Values.tls.serverSecret }}
- --cert-file=/etc/etcd/server/tls.crt
- --key-file=/etc/etcd/server/tls.key
- --trusted-ca-file=/etc/etcd/server/ca.crt
- --client-cert-auth
{{- end }}
{{- if .Values.tls.peerSecret }}
- --peer-cert-file=/etc/etcd/peer/tls.crt
- --peer-key-file=/etc/etcd/peer/tls.key
- --peer-trusted-ca-file=/etc/etcd/peer/ca.crt
- --peer-client-cert-auth
{{- end }}
{{- with .Values.backup.url }}
- {{ printf "--backup-url=%s" . | quote }}
{{- end }}
{{- if .Values.backup.identitySecret }}
- --backup-identity-file=/etc/etcd/identity/identity
{{- end }}
{{- with .Values.backup.recipient }}
- {{ printf "--backup-recipient=%s" . | quote }}
{{- end }}
{{- range .Values.extraArgs }}
- {{ quote . }}
{{- end }}
{{- end -}}

{{/*
The value of ETCD_RESTORE_FROM_BACKUP. An older image exits on an unknown flag, but only warns about a
variable. Empty if the user sets either, because etcd refuses a flag together with its variable.
*/}}
{{- define "oxetcd.restore" -}}
{{- $isSet := false -}}
{{- range .Values.extraArgs -}}
{{- $isSet = or $isSet (regexMatch "^--?restore-from-backup(=|$)" (toString .)) -}}
{{- end -}}
{{- range .Values.extraEnv -}}
{{- $isSet = or $isSet (eq .name "ETCD_RESTORE_FROM_BACKUP") -}}
{{- end -}}
{{- if and .Values.backup.url (not $isSet) -}}
{{- .Values.backup.restore | default "wait" -}}
{{- end -}}
{{- end -}}

{{/* Empty if the values mount another volume at /tmp, because a path can have only one. */}}
{{- define "oxetcd.needsTmp" -}}
{{- $paths := list (clean (trimPrefix "file://" .Values.backup.url)) -}}
{{- range .Values.extraVolumeMounts -}}
{{- $paths = append $paths (clean .mountPath) -}}
{{- end -}}
{{- if not (has "/tmp" $paths) -}}
true
{{- end -}}
{{- end -}}

{{/* The defaults are here, because `helm upgrade --reuse-values` ignores a newer values.yaml. */}}
{{- define "oxetcd.podSecurityContext" -}}
{{- $context := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532 "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- range $field, $value := .Values.podSecurityContext -}}
{{- if or (has (toJson $value) (list "null" `""`)) (eq $field "enabled") -}}
{{- $_ := unset $context $field -}}
{{- else if regexMatch "^(0|[1-9][0-9]*)$" (toString $value) -}}
{{- $_ := set $context $field (int64 $value) -}}
{{- else -}}
{{- $_ := set $context $field $value -}}
{{- end -}}
{{- end -}}
{{- if and $context.runAsNonRoot (eq (toString $context.runAsUser) "0") -}}
{{- fail "podSecurityContext.runAsUser must not be 0 while runAsNonRoot is true, as it is by default: no pod would start. Remove runAsUser, or set podSecurityContext.runAsNonRoot=false" -}}
{{- end -}}
{{- toYaml $context -}}
{{- end -}}

{{- define "oxetcd.image" -}}
{{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion | toString) | quote }}
{{- end -}}

{{/* The fields that the specs of all pods share. */}}
{{- define "oxetcd.podSettings" -}}
automountServiceAccountToken: false
# A service named etcd would otherwise set ETCD_* variables.
enableServiceLinks: false
{{- range $key := list "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" }}
{{- with index $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - {{ ternary . (dict "name" (toString .)) (kindIs "map" .) | toJson }}
  {{- end }}
{{- end }}
securityContext:
  {{- include "oxetcd.podSecurityContext" . | nindent 2 }}
{{- end -}}

{{/*
A renamed StatefulSet would start on empty volumes. If a recovery has deleted it, its claims show the
name. An ordinary installation or upgrade lists no objects, so it needs no permission for that.
*/}}
{{- define "oxetcd.validateName" -}}
{{- $name := include "oxetcd.name" . -}}
{{- if and .Values.fullnameOverride (not (regexMatch "^[a-z][-a-z0-9]*$" $name)) -}}
{{- fail "fullnameOverride must start with a letter, and have only lower-case letters, digits and hyphens" -}}
{{- end -}}
{{- if and (or .Release.IsUpgrade .Values.fullnameOverride) (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) -}}
{{- $selector := include "oxetcd.selector" . | fromYaml -}}
{{- range $kind := list (list "apps/v1" "StatefulSet" "^(.+)$") (list "v1" "PersistentVolumeClaim" "^data-(.+)-[0-9]+$") -}}
{{- $names := list -}}
{{- range (lookup (first $kind) (index $kind 1) $.Release.Namespace "").items -}}
{{- $labels := pick (.metadata.labels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/instance" -}}
{{- if and (deepEqual $labels $selector) (regexMatch (last $kind) .metadata.name) -}}
{{- $names = append $names (regexReplaceAll (last $kind) .metadata.name "${1}") -}}
{{- end -}}
{{- end -}}
{{- if and $names (not (has $name $names)) -}}
{{- fail (printf "renaming the StatefulSet from %s to %s would start it on empty volumes. Keep its name with: --set fullnameOverride=%s" (first $names) $name (first $names)) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
Without a cluster, `lookup` returns an empty map; with one, even an empty list has fields. 0.2.0
ignored fullnameOverride, so that value alone does not show what the StatefulSet is called.
*/}}
{{- define "oxetcd.validateConfirmedName" -}}
{{- $name := include "oxetcd.name" . -}}
{{- $confirmed := .Values.confirmFullname | default .Release.Name | include "oxetcd.toName" -}}
{{- if and (ne $name $confirmed) (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) (not (lookup "apps/v1" "StatefulSet" .Release.Namespace "")) -}}
{{- fail (printf "the chart cannot see whether the StatefulSet exists under another name than %s. Renaming it would start it on empty volumes.\nFor a new cluster, set confirmFullname=%s.\nFor an existing cluster, set both fullnameOverride and confirmFullname to the name in `kubectl get statefulsets --namespace=%s`. If that is the release's name, as always up to chart 0.2.0, remove both instead" $name $name .Release.Namespace) -}}
{{- end -}}
{{- end -}}

{{/* Stopped pods remain voters. Without a StatefulSet, as during a recovery, any number passes. */}}
{{- define "oxetcd.validateQuorum" -}}
{{- $name := include "oxetcd.name" . -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $current := int .spec.replicas -}}
{{- $wanted := int $.Values.replicas -}}
{{- if le (mul 2 $wanted) $current -}}
{{- fail (printf "going from %d replicas to %d would lose the quorum. Remove one member at a time, and keep at least 3 (see \"Scale\" in docs/kubernetes.md). If `etcdctl member list` shows none of the pods that would stop, first run: kubectl scale statefulset %s --namespace=%s --replicas=%d" $current $wanted $name $.Release.Namespace $wanted) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "oxetcd.validate" -}}
{{- if and (lt (int .Values.replicas) 3) (ne (int .Values.replicas) 1) -}}
{{- fail "replicas must be at least 3, or 1 for development" -}}
{{- end -}}
{{- include "oxetcd.validateName" . -}}
{{- include "oxetcd.validateConfirmedName" . -}}
{{- include "oxetcd.validateQuorum" . -}}
{{- if not (has (.Values.backup.restore | default "wait") (list "auto" "wait" "never")) -}}
{{- fail "backup.restore must be auto, wait, never or empty" -}}
{{- end -}}
{{- if ne (empty .Values.tls.serverSecret) (empty .Values.tls.joinSecret) -}}
{{- fail "set both tls.serverSecret and tls.joinSecret, or neither" -}}
{{- end -}}
{{- if and (include "oxetcd.isOn" .Values.auth.enableJob) (or (empty .Values.auth.passwordSecret) (ne .Values.auth.user "root")) -}}
{{- fail "auth.enableJob needs auth.passwordSecret, and root as auth.user" -}}
{{- end -}}
{{- if ne (hasPrefix "file://" .Values.backup.url) (not (empty .Values.backup.existingClaim)) -}}
{{- fail "set both a file:// backup.url and backup.existingClaim, or neither" -}}
{{- end -}}
{{- if not (has .Values.antiAffinity (list "required" "preferred")) -}}
{{- fail "antiAffinity must be required or preferred" -}}
{{- end -}}
{{- end -}}
