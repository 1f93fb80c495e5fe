# Peers read these variables when they start. Unlike a change of the pod template, a change here restarts none.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "fullname" . }}-env
  labels: {{ include "labels" . }}
data:
  # New peers create a cluster once this many see each other.
  LOOKUPD_BOOTSTRAP_EXPECT: "{{ .Values.replicaCount }}"
  # A single peer would have to reach itself through the Service, which needs a network plugin with hairpin mode.
  JOIN: {{ include "fullname" . }}-peers{{ if ne (int .Values.replicaCount) 1 }},{{ include "fullname" . }}-nsqd{{ end }}
  # A new peer joins no cluster of another name, even if both use one Secret.
  LOOKUPD_CLUSTER_NAME: {{ printf "%s/%s" .Release.Namespace (include "fullname" .) | trunc -64 | quote }}
