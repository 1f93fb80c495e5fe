# For consumers and nsqadmin: any peer at which lookups work.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "fullname" . }}
  labels: {{ include "labels" . }}
  annotations: {{ toJson ((.Values.service).annotations | default dict) }}
spec:
  {{- with (.Values.service).type }}
  type: {{ . }}
  {{- end }}
  selector: {{ include "labels" . }}
  ports:
    - {name: tcp, port: 4160, targetPort: tcp}
    - {name: http, port: 4161, targetPort: http}
    {{- range $network, $port := .Values.networkPorts }}
    - {name: http-{{ $port }}, port: {{ $port }}}
    {{- end }}
---
# For nsqd: any peer, also without a quorum. An nsqd that reaches no peer creates topics without their channels.
# Peers also find each other at this Service's fixed address while DNS still has the addresses of their old pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "fullname" . }}-nsqd
  labels: {{ include "labels" . }}
spec:
  publishNotReadyAddresses: true
  selector: {{ include "labels" . }}
  ports:
    - {name: tcp, port: 4160, targetPort: tcp}
    - {name: gossip, port: 4163, targetPort: gossip}
---
# Peers find each other through this Service. It also gives each peer a name for its clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "fullname" . }}-peers
  labels: {app.kubernetes.io/name: {{ include "fullname" . }}, app.kubernetes.io/component: peers}
spec:
  clusterIP: None
  # A peer becomes ready when there is a leader, and peers must find each other to elect one.
  publishNotReadyAddresses: true
  selector: {{ include "labels" . }}
  ports:
    - {name: tcp, port: 4160, targetPort: tcp}
    - {name: http, port: 4161, targetPort: http}
    - {name: peer, port: 4162, targetPort: peer}
    - {name: gossip, port: 4163, targetPort: gossip}
    - {name: gossip-udp, port: 4163, targetPort: gossip-udp, protocol: UDP}
