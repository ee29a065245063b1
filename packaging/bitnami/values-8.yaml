# Runs oxetcd under Bitnami's etcd chart 8.12.0. See docs/bitnami.md.
# A running cluster needs that page's preparation first, or its pods remove their members.

image: {registry: registry.example, repository: oxetcd, tag: 0.9.0, digest: ""}

# The stop hook runs a script of Bitnami's image.
removeMemberOnContainerTermination: false

# A member serves no probe while it waits to join, so it gets a day.
customStartupProbe:
  httpGet: {path: /livez, port: 2381}
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 43200
customLivenessProbe:
  httpGet: {path: /livez, port: 2381}
  periodSeconds: 10
  timeoutSeconds: 10
  failureThreshold: 6
# The next pod may restart only when the peers have resolved this pod's new address.
customReadinessProbe:
  httpGet: {path: "/readyz?include=peer_connections", port: 2381}
  periodSeconds: 5
  timeoutSeconds: 5

# The chart renders this as a template. Kubernetes then replaces each $(NAME) with the pod's variable.
# The probes use the metrics port, which needs no client certificate.
command: |
  {{- $rbac := .Values.auth.rbac }}
  {{- if and (or $rbac.create $rbac.enabled) (not (or $rbac.rootPassword $rbac.existingSecret)) }}
  {{- fail "set auth.rbac.rootPassword or auth.rbac.existingSecret, or each upgrade replaces the password in the secret. See docs/bitnami.md of oxetcd" }}
  {{- end }}
  {{- if or .Values.disasterRecovery.enabled .Values.startFromSnapshot.enabled }}
  {{- fail "disasterRecovery and startFromSnapshot need Bitnami's image. Turning disasterRecovery off deletes its volume, so see docs/bitnami.md of oxetcd first" }}
  {{- end }}
  {{- if or .Values.configuration .Values.existingConfigmap (contains "ETCD_CFG_" (toJson .Values.extraEnvVars)) }}
  {{- fail "configuration, existingConfigmap and ETCD_CFG_* need Bitnami's image. Move the settings to ETCD_* variables in extraEnvVars" }}
  {{- end }}
  {{- $client := .Values.auth.client }}
  {{- $scheme := ternary "https" "http" $client.secureTransport }}
  {{- $urls := list }}
  {{- range until (int .Values.replicaCount) }}
  {{- $urls = append $urls (printf "%s://$(MY_STS_NAME)-%d.$(ETCD_CLUSTER_DOMAIN):%v" $scheme . $.Values.containerPorts.client) }}
  {{- end -}}
  - /usr/local/bin/etcd
  - --listen-metrics-urls=http://0.0.0.0:2381
  {{- /* A sole member has no cluster to join, and no CA can verify an automatic certificate. */}}
  {{- if and (gt (len $urls) 1) (not (and $client.secureTransport $client.useAutoTLS)) }}
  - --join={{ join "," $urls }}
  {{- if or $rbac.create $rbac.enabled }}
  - --join-user=root
  - --join-password-file=/opt/bitnami/etcd/secrets/{{ include "etcd.secretPasswordKey" . }}
  {{- end }}
  {{- if $client.secureTransport }}
  - --join-cert=$(ETCD_CERT_FILE)
  - --join-key=$(ETCD_KEY_FILE)
  {{- if or $client.enableAuthentication $client.caFilename }}
  - --join-cacert=$(ETCD_TRUSTED_CA_FILE)
  {{- end }}
  {{- end }}
  {{- end }}

# --join-password-file needs the password as a file. These two lists replace yours, so add your entries.
extraVolumes:
  - name: root-password
    secret: {secretName: '{{ include "etcd.secretName" . }}', optional: true}
extraVolumeMounts:
  - {name: root-password, mountPath: /opt/bitnami/etcd/secrets, readOnly: true}
