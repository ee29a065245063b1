# Runs oxetcd under Bitnami's etcd chart 12.0.20. See docs/bitnami.md.

image: {registry: registry.example, repository: oxetcd, tag: 0.9.0, digest: ""}
# Without this, the chart refuses every image but Bitnami's.
global: {security: {allowInsecureImages: true}}

# The job runs a script of Bitnami's image.
preUpgradeJob: {enabled: false}
# --join-password-file needs the password as a file.
usePasswordFiles: true
# The probes use this port, which needs no client certificate.
metrics: {useSeparateEndpoint: true}

# A member serves no probe while it waits to join, so it gets a day.
customStartupProbe:
  httpGet: {path: /livez, port: metrics}
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 43200
customLivenessProbe:
  httpGet: {path: /livez, port: metrics}
  periodSeconds: 10
  timeoutSeconds: 10
  failureThreshold: 6
# The next pod may restart only when the peers have resolved this pod's new address.
customReadinessProbe:
  httpGet: {path: "/readyz?include=peer_connections", port: metrics}
  periodSeconds: 5
  timeoutSeconds: 5

# The chart renders this as a template. Kubernetes then replaces each $(NAME) with the pod's variable.
command: |
  {{- if or .Values.disasterRecovery.enabled .Values.startFromSnapshot.enabled .Values.defrag.enabled }}
  {{- fail "disasterRecovery, startFromSnapshot and defrag need Bitnami's image. See docs/bitnami.md of oxetcd" }}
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
  {{- /* A sole member has no cluster to join, and no CA can verify an automatic certificate. */}}
  {{- if and (gt (len $urls) 1) (not (and $client.secureTransport $client.useAutoTLS)) }}
  - --join={{ join "," $urls }}
  {{- if or .Values.auth.rbac.create .Values.auth.rbac.enabled }}
  - --join-user=root
  - --join-password-file=$(ETCD_ROOT_PASSWORD_FILE)
  {{- end }}
  {{- if $client.secureTransport }}
  - --join-cert=$(ETCD_CERT_FILE)
  - --join-key=$(ETCD_KEY_FILE)
  {{- if or $client.enableAuthentication $client.caFilename }}
  - --join-cacert=$(ETCD_TRUSTED_CA_FILE)
  {{- end }}
  {{- end }}
  {{- end }}
