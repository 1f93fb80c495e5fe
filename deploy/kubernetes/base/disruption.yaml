# Generated from the Helm chart: run 'go test -run TestHelmChart -update' in deploy.
# A drain takes one peer at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: lookupd
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: lookupd}
