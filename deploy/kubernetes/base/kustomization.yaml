apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [statefulset.yaml, env.yaml, services.yaml, disruption.yaml, network.yaml]
labels:
  - pairs: {app.kubernetes.io/name: lookupd}
    includeSelectors: false
