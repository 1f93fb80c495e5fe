# Values that nsqio/helm-chart has too mean the same here. Unknown values are refused.

# Name of the StatefulSet and the client Service. The default is the chart's name, so a second release
# in a namespace needs another one, for instance "{{ .Release.Name }}". If you change the name of
# a release, its peers start with new volumes.
fullnameOverride:

image:
  repository: ghcr.io/lookupd/lookupd
  pullPolicy: IfNotPresent
  # The default is the chart's appVersion.
  tag:
imagePullSecrets: []

# Three, or five to survive the loss of two. Two peers lose their quorum when either fails.
# Remove a peer from the cluster before you lower this.
replicaCount: 3

# With "error", the default, lookups fail with 503 without a quorum and are never out of date.
# With "--set onNoQuorum=stale", any surviving peer keeps discovery working as nsqlookupd would, but
# may miss nsqds that are not connected to it. To decide, see
# https://github.com/lookupd/lookupd/blob/main/docs/configuration.md#recommended-settings
onNoQuorum:

# Give an nsqd that has just started the channels that it could not fetch, so that none misses its
# first messages. The peers do that through the nsqd's HTTP port.
repairStartingNsqds: true

# Also create missing channels on nsqds that have run for longer, whatever repairStartingNsqds says.
# That can spread a channel that is meant for one nsqd only.
repairChannels: false

# With "auto", the default, nsqd never waits for the commit of a registration, and other clients do.
# With "always", every client waits, and with "never", none. Every registration is committed in each
# case.
waitForCommit:

# "helm upgrade" fails while a peer is not ready or is being replaced, because the rollout could then lose the
# quorum. It also fails, as does "helm rollback", if it would delete a peer that is still a member of the cluster.
# Set this to true for an upgrade that is the repair, and back to false afterwards.
skipUpgradeCheck: false

# Secret with the peers' certificate and the gossip key. Create it before you install the chart:
#   lookupctl secrets init DIR
#   kubectl create secret generic lookupd \
#     --from-file=DIR/ca.pem --from-file=DIR/peer.pem --from-file=DIR/peer-key.pem --from-file=DIR/gossip.key
existingSecret: lookupd

# Flags of lookupd, for instance [-log-level=debug].
extraArgs: []

# What the flags need, for instance a Secret with tokens or with a certificate for HTTPS. These are
# lists as in a pod. lookupd refuses a key that everybody can read, so a Secret needs defaultMode:
#   extraVolumes: [{name: http, secret: {secretName: lookupd-http, defaultMode: 0440}}]
#   extraVolumeMounts: [{name: http, mountPath: /run/secrets/http, readOnly: true}]
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The Service for consumers and nsqadmin. The default type is ClusterIP.
service:
  type:
  annotations: {}

# Additional HTTP ports of that Service, by network, for instance {outside: 4164}. Consumers that use
# one get the nsqd addresses of its network: see docs/networks.md.
networkPorts: {}

# For the Prometheus Operator. Many installations of it want a label: {release: prometheus}.
metrics:
  serviceMonitor:
    enabled: false
    # The default is the release's namespace.
    namespace:
    labels: {}
    interval: 30s
    scrapeTimeout:
    honorLabels: false
    relabelings: []
    metricRelabelings: []

podAnnotations: {prometheus.io/scrape: "true", prometheus.io/port: "4161"}

# The chart sets GOMEMLIMIT to three quarters of limits.memory. "limits: null" removes the limits.
resources:
  requests: {cpu: 250m, memory: 128Mi}
  limits: {memory: 512Mi}

# The volume of each peer. Without storageClass, or with "-", Kubernetes uses the default class.
# Kubernetes refuses to change these values later. To grow a volume, edit its claim.
persistence:
  size: 4Gi
  storageClass:
  accessModes: [ReadWriteOnce]

# An existing service account. lookupd does not use the Kubernetes API.
serviceAccountName:

# Security contexts of the pod and of the container. What you set replaces all that the chart has in
# templates/statefulset.yaml. OpenShift chooses the user itself: set podSecurityContext to {runAsNonRoot: true}.
podSecurityContext: {}
securityContext: {}

priorityClassName:
nodeSelector:
tolerations:
affinity:
