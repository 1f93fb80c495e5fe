// Package kubernetes tests the Helm chart, the kustomize manifests and the commands of docs/kubernetes.md on a real
// Kubernetes, while real nsqds and consumers use the cluster. Run it with "make test-kubernetes".
package kubernetes
