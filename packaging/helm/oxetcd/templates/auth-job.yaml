{{- /*
Not a hook: Helm would wait for that, even in a recovery whose pods wait for the operator. A job's pod
template cannot change, so each revision and each template gets a job with another name.
*/ -}}
{{- if include "oxetcd.isOn" .Values.auth.enableJob -}}
{{- $pod := include "oxetcd.authPod" . -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "oxetcd.name" . }}-auth-{{ print .Release.Revision $pod | sha256sum | trunc 5 }}
  labels:
    {{- include "oxetcd.labels" . | nindent 4 }}
spec:
  backoffLimit: 20
  template:
    {{- $pod | nindent 4 }}
{{- end }}

{{- define "oxetcd.authPod" -}}
{{- $hasTls := not (empty .Values.tls.serverSecret) -}}
{{- $secrets := dict "server" .Values.tls.serverSecret "join" .Values.tls.joinSecret "auth" .Values.auth.passwordSecret -}}
metadata:
  # The services and the disruption budget must not select this pod.
  labels:
    app.kubernetes.io/name: oxetcd-auth
    app.kubernetes.io/instance: {{ .Release.Name | quote }}
spec:
  restartPolicy: OnFailure
  {{- include "oxetcd.podSettings" . | nindent 2 }}
  containers:
    - name: etcdctl
      image: {{ include "oxetcd.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [/usr/local/bin/etcdctl]
      args:
        - auth
        - enable
        - --root-password-file=/etc/etcd/auth/password
        - --endpoints={{ ternary "https" "http" $hasTls }}://{{ include "oxetcd.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:2379
        - --command-timeout=1m
        {{- if $hasTls }}
        - --cacert=/etc/etcd/server/ca.crt
        - --cert=/etc/etcd/join/tls.crt
        - --key=/etc/etcd/join/tls.key
        {{- end }}
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        limits: {memory: 128Mi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        {{- range $volume, $secret := $secrets }}
        {{- if $secret }}
        - {name: {{ $volume }}, mountPath: /etc/etcd/{{ $volume }}, readOnly: true}
        {{- end }}
        {{- end }}
  volumes:
    {{- range $volume, $secret := $secrets }}
    {{- if $secret }}
    - name: {{ $volume }}
      secret:
        secretName: {{ quote $secret }}
        # Mode 0440.
        defaultMode: 288
        {{- if eq $volume "server" }}
        items: [{key: ca.crt, path: ca.crt}]
        {{- end }}
    {{- end }}
    {{- end }}
{{- end -}}
