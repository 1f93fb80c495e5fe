# An example: five peers, an image and a disk of one's own. Copy it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: nsq
resources: [../../base]
images:
  - {name: lookupd, newName: registry.example.com/lookupd, newTag: 0.7.0}
patches:
  - path: five.yaml
