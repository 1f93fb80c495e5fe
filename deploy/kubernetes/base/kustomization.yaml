# The other files here are generated from the Helm chart. In an overlay:
# - keep LOOKUPD_BOOTSTRAP_EXPECT equal to the replicas, and GOMEMLIMIT at three quarters of the memory limit;
# - to close port 4160 to other namespaces, add "from" to the first rule of the NetworkPolicy.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [statefulset.yaml, env.yaml, services.yaml, disruption.yaml, network.yaml]
labels:
  - pairs: {app.kubernetes.io/name: lookupd}
    includeSelectors: false
