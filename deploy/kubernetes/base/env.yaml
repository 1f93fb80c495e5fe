# Generated from the Helm chart: run 'go test -run TestHelmChart -update' in deploy.
# Peers read these variables when they start. Unlike a change of the pod template, a change here restarts none.
apiVersion: v1
kind: ConfigMap
metadata:
  name: lookupd-env
data:
  # New peers create a cluster once this many see each other.
  LOOKUPD_BOOTSTRAP_EXPECT: "3"
