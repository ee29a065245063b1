{{- $warnings := include "oxetcd.checkValues" . -}}
{{- include "oxetcd.validate" . -}}
{{- $secrets := dict "server" .Values.tls.serverSecret "join" .Values.tls.joinSecret "peer" .Values.tls.peerSecret "auth" .Values.auth.passwordSecret "identity" .Values.backup.identitySecret -}}
apiVersion: apps/v1
kind: StatefulSet
{{- /* `helm template` prints no notes. */}}
{{- $warnings | replace "\n" "\n# " }}
metadata:
  name: {{ include "oxetcd.name" . }}
  labels:
    {{- include "oxetcd.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "oxetcd.name" . }}-peers
  replicas: {{ .Values.replicas }}
  # No member is ready before a quorum runs.
  podManagementPolicy: Parallel
  # Ignored with Parallel up to Kubernetes 1.33, so the readiness probe must suffice.
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "oxetcd.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "oxetcd.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "oxetcd.podSettings" . | nindent 6 }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "oxetcd.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "oxetcd.selector" . | nindent 20 }}
          {{- end }}
      containers:
        - name: etcd
          image: {{ include "oxetcd.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/etcd]
          args:
            {{- include "oxetcd.args" . | nindent 12 }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
            {{- with include "oxetcd.restore" . }}
            - {name: ETCD_RESTORE_FROM_BACKUP, value: {{ quote . }}}
            {{- end }}
          {{- with .Values.backup.credentialsSecret }}
          envFrom:
            - secretRef:
                name: {{ quote . }}
          {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # A member serves no probe while it loads its data, so it gets a day.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 43200
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          # The next pod may restart only when the peers have resolved this pod's new address.
          readinessProbe:
            httpGet: {path: "/readyz?include=peer_connections", port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            {{- if include "oxetcd.needsTmp" . }}
            - {name: oxetcd-tmp, mountPath: /tmp}
            {{- end }}
            {{- range $volume, $secret := $secrets }}
            {{- if $secret }}
            - {name: {{ $volume }}, mountPath: /etc/etcd/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- if .Values.backup.existingClaim }}
            - {name: backup, mountPath: {{ trimPrefix "file://" .Values.backup.url | quote }}}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- if include "oxetcd.needsTmp" . }}
        # The root is read-only, but `etcdutl` and CPU profiles need temporary files.
        - {name: oxetcd-tmp, emptyDir: {}}
        {{- end }}
        {{- range $volume, $secret := $secrets }}
        {{- if $secret }}
        - name: {{ $volume }}
          # Mode 0440.
          secret: {secretName: {{ quote $secret }}, defaultMode: 288}
        {{- end }}
        {{- end }}
        {{- with .Values.backup.existingClaim }}
        - name: backup
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
