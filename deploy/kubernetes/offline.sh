#!/bin/sh
# Runs lookupctl on the volume of a stopped peer, whose data directory is /data/lookupd there.
#
#   offline.sh NAMESPACE PEER ARGUMENT...
#   offline.sh nsq lookupd-0 recover plan /data/lookupd
#
# The pod gets the image, the user and the node constraints of the peer's StatefulSet.
set -eu
[ $# -ge 3 ] || { echo "usage: $0 NAMESPACE PEER ARGUMENT..." >&2; exit 2; }
namespace=$1 peer=$2
shift 2

# template PATH prints a field of the StatefulSet's pod template, or null if it is not set.
template() {
	value=$(kubectl -n "$namespace" get statefulset "${peer%-*}" -o "jsonpath={.spec.template.spec.$1}")
	echo "${value:-null}"
}

image=$(template 'containers[0].image')
# A pod with a claim that does not exist would stay Pending.
kubectl -n "$namespace" get pvc "data-$peer" >/dev/null
overrides=$(
	cat <<END
{"spec": {
  "enableServiceLinks": false,
  "automountServiceAccountToken": false,
  "imagePullSecrets": $(template imagePullSecrets),
  "nodeSelector": $(template nodeSelector),
  "tolerations": $(template tolerations),
  "securityContext": $(template securityContext),
  "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data-$peer"}}],
  "containers": [{
    "name": "$peer-offline",
    "resources": $(template 'containers[0].resources'),
    "securityContext": $(template 'containers[0].securityContext'),
    "volumeMounts": [{"name": "data", "mountPath": "/data"}]
  }]
}}
END
)
exec kubectl -n "$namespace" run "$peer-offline" --image="$image" --restart=Never --attach --rm --quiet \
	--pod-running-timeout=5m --override-type=strategic --overrides="$overrides" --command -- /lookupctl "$@"
