# Peers read these variables when they start. Unlike a change of the pod template, a change here restarts none.
apiVersion: v1
kind: ConfigMap
metadata:
  name: lookupd-env
data:
  # New peers create a cluster once this many see each other. Keep it equal to the StatefulSet's replicas.
  LOOKUPD_BOOTSTRAP_EXPECT: "3"
