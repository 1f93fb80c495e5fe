apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lookupd
spec:
  replicas: 5
  template:
    spec:
      containers:
        - name: lookupd
          resources:
            requests: {cpu: 500m}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: lookupd-env
data:
  LOOKUPD_BOOTSTRAP_EXPECT: "5"
  # A new peer joins no cluster of another name, even if both use one Secret.
  LOOKUPD_CLUSTER_NAME: nsq/lookupd
  # Lookups survive the loss of a majority, but may then be out of date. To decide, see
  # https://github.com/lookupd/lookupd/blob/main/docs/configuration.md#recommended-settings
  LOOKUPD_ON_NO_QUORUM: stale
