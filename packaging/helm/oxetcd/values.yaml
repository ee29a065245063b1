# See docs/kubernetes.md. A new value also goes into known-values.yaml.

# The name of the StatefulSet and the services. Defaults to the release's. It cannot change after the
# installation, because the volumes and the members are named after it.
fullnameOverride: ""
# The same name again, for `helm template` and Argo CD, where the chart cannot see the cluster. Set it
# only for a new cluster, or if the StatefulSet already has this name.
confirmFullname: ""

image:
  # Set this to a release's image, or to one that you have pushed.
  repository: oxetcd
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of members: at least 3, or 1 for development. The first three bootstrap the cluster, and
# the others join it.
replicas: 3
clusterDomain: cluster.local
# Further flags, such as --quota-backend-bytes=8589934592.
extraArgs:
  - --auto-compaction-retention=1h
# Further variables, volumes and mounts, as in a pod's spec.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# Secrets with the keys tls.crt, tls.key and ca.crt. An empty name leaves that side without TLS.
tls:
  # The certificate of the client listener. Clients then need a certificate of its ca.crt.
  serverSecret: ""
  # The client certificate with which members join; required with serverSecret.
  joinSecret: ""
  # The certificate for connections between members, in both directions.
  peerSecret: ""

# With authentication on, members join as a user with the root role: the one in the certificate of
# tls.joinSecret, or this one, whose password is under the key "password".
auth:
  user: root
  passwordSecret: ""
  # Runs a job at each installation and upgrade, which adds root with that password and enables
  # authentication. It fails if root has another password.
  enableJob: false

backup:
  # s3://bucket/prefix, or file:///dir together with existingClaim. Empty for no backup.
  url: ""
  # Comma-separated age public keys to encrypt to.
  recipient: ""
  # A secret with the age private keys under the key "identity", so that `auto` can restore.
  identitySecret: ""
  # ETCD_RESTORE_FROM_BACKUP: auto, wait or never. Empty means wait. Ignored if extraArgs has the
  # flag, or extraEnv the variable.
  restore: ""
  # A secret whose keys become variables: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, ...
  credentialsSecret: ""
  # A ReadWriteMany claim, which all members mount at the directory of a file:// URL.
  existingClaim: ""

persistence:
  size: 8Gi
  # Empty for the default class.
  storageClass: ""

# "required" puts each member on its own node; "preferred" also runs on fewer nodes.
antiAffinity: required
resources:
  requests:
    cpu: 100m
    memory: 256Mi
nodeSelector: {}
tolerations: []
priorityClassName: ""
serviceAccountName: ""
podAnnotations: {}
# Changes to the pods' securityContext. By default it has runAsNonRoot, the RuntimeDefault seccomp
# profile, and 65532 as runAsUser, runAsGroup and fsGroup. "" removes a field, as OpenShift needs
# for those three.
podSecurityContext: {}

# A PodMonitor and a PrometheusRule, which need the Prometheus operator, and a ConfigMap with the
# dashboard for Grafana's sidecar.
monitoring:
  enabled: false
  # The labels by which your Prometheus selects them. The ConfigMap also has grafana_dashboard: "1".
  labels: {}
