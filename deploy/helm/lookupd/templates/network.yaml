# All pods may register and look up. Only peers may use the ports between peers.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "fullname" . }}
  labels: {{ include "labels" . }}
spec:
  podSelector:
    matchLabels: {{ include "labels" . }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: tcp}
        - {port: http}
        {{- range $network, $port := .Values.networkPorts }}
        - {port: {{ $port }}}
        {{- end }}
    - from:
        - podSelector:
            matchLabels: {{ include "labels" . }}
      ports:
        - {port: peer}
        - {port: gossip}
        - {port: gossip-udp, protocol: UDP}
