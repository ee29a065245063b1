# The tables of templates/_values.tpl, which cannot read values.yaml.

# Each value, with the names that it has in other charts or after a lost indentation.
values:
  antiAffinity: []
  auth.enableJob: []
  auth.passwordSecret: [passwordSecret, auth.existingSecret, auth.rbac.existingSecret]
  auth.user: [auth.username]
  backup.credentialsSecret: [credentialsSecret, backup.existingSecret]
  backup.existingClaim: [disasterRecovery.pvc.existingClaim]
  backup.identitySecret: [identitySecret]
  backup.recipient: [recipient]
  backup.restore: [restore]
  backup.url: [url]
  clusterDomain: []
  confirmFullname: []
  extraArgs: [args, extraFlags]
  extraEnv: [env, extraEnvVars]
  extraVolumeMounts: [volumeMounts]
  extraVolumes: [volumes]
  fullnameOverride: []
  image.pullPolicy: [pullPolicy]
  image.pullSecrets: [pullSecrets]
  image.repository: [repository]
  image.tag: [tag]
  monitoring.enabled: [podMonitor.enabled, serviceMonitor.enabled, metrics.podMonitor.enabled, metrics.serviceMonitor.enabled]
  monitoring.labels: []
  nodeSelector: []
  persistence.size: [storage.size]
  persistence.storageClass: [storageClass, storageClassName, persistence.storageClassName]
  podAnnotations: []
  podSecurityContext: []
  priorityClassName: []
  replicas: [replicaCount, clusterSize, statefulset.replicaCount]
  resources: []
  serviceAccountName: []
  tls.joinSecret: [joinSecret]
  tls.peerSecret: [peerSecret, auth.peer.existingSecret]
  tls.serverSecret: [serverSecret, tls.secretName, tls.existingSecret, auth.client.existingSecret]
  tolerations: []

# These names can contradict the result only if their value, as JSON, matches the pattern.
patterns:
  env: '^[\[{]'
  url: '^"(s3|file)://'
  serviceMonitor.enabled: (?i)^"?(true|yes|on|1)"?$
  metrics.serviceMonitor.enabled: (?i)^"?(true|yes|on|1)"?$

# Other charts' switches. Here the feature is on if `value` or `flag` is set, or as `always` says.
# If the value in `unknownWith` is set, it may be on or off.
switches:
  - names: [tls.enabled, auth.client.secureTransport]
    value: tls.serverSecret
    advice: TLS is on if tls.serverSecret, tls.joinSecret and tls.peerSecret are set
  - names: [auth.peer.secureTransport]
    value: tls.peerSecret
    advice: TLS between members is on if tls.peerSecret is set
  - names: [backup.enabled, disasterRecovery.enabled]
    value: backup.url
    flag: (?i)backup[-_]url
    advice: the backup is on if backup.url is set
  - names: [auth.enabled, auth.rbac.enabled, auth.rbac.create, auth.password, auth.rootPassword, auth.rbac.rootPassword]
    value: auth.passwordSecret
    unknownWith: tls.joinSecret
    advice: turn authentication on with auth.enableJob or `etcdctl auth enable`, and give the members auth.passwordSecret or tls.joinSecret
  - names: [persistence.enabled]
    always: true
    advice: each member always has a volume
  - names: [persistence.existingClaim]
    always: false
    advice: the claims are always named data-NAME-N, after the StatefulSet
  - names: [podSecurityContext.enabled]
    always: true
    advice: to drop the fixed user, set runAsUser, runAsGroup and fsGroup of podSecurityContext to ""
