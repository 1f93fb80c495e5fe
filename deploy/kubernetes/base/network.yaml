# Generated from the Helm chart: run 'go test -run TestHelmChart -update' in deploy.
# All pods may register and look up. Only peers may use the ports between peers.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: lookupd
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: lookupd}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: tcp}
        - {port: http}
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: lookupd}
      ports:
        - {port: peer}
        - {port: gossip}
        - {port: gossip-udp, protocol: UDP}
