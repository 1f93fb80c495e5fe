{{- if and .Release.IsUpgrade (not .Values.skipUpgradeCheck) }}
{{- $name := include "fullname" . }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $replicas := int .spec.replicas }}
{{- $wanted := int $.Values.replicaCount }}
{{- $ready := int (.status).readyReplicas }}
{{- $override := "or upgrade anyway with --set skipUpgradeCheck=true" }}

{{- /* A pod may be deleted only once its peer was removed from the cluster. It then exits with code 3, and is never ready. */}}
{{- $member := "" }}
{{- range untilStep $wanted $replicas 1 }}
{{- $pod := printf "%s-%d" $name . }}
{{- range ((lookup "v1" "Pod" $.Release.Namespace $pod).status).containerStatuses }}
{{- $exitCode := int (default (.lastState).terminated (.state).terminated | default dict).exitCode }}
{{- if and (eq .name "lookupd") (or .ready (ne $exitCode 3)) }}{{ $member = $pod }}{{ end }}
{{- end }}
{{- end }}
{{- if or $member (gt $ready $wanted) }}
{{- fail (printf "replicaCount=%d would delete peers that are still members of the cluster, which could lose the quorum. Keep replicaCount=%d, or first run 'lookupctl peer remove %s' and wait until it has exited, %s" $wanted $replicas (default "NAME" $member) $override) }}
{{- end }}

{{- /* With podManagementPolicy Parallel, a rollout can delete a pod while another one is down. */}}
{{- $needed := min $replicas $wanted }}
{{- if lt $ready $needed }}
{{- fail (printf "only %d of %d lookupd peers are ready, so restarting another one could lose the quorum. Repair the cluster first (lookupctl check), %s" $ready $needed $override) }}
{{- end }}

{{- /*
A terminating pod is still ready, but does not count as updated. With minReadySeconds, a pod that has just become ready
is not available yet, and Kubernetes 1.37 deletes all such pods at once.
*/}}
{{- if or (lt (int (.status).updatedReplicas) $replicas) (lt (int (.status).availableReplicas) $ready) }}
{{- fail (printf "a lookupd peer is being replaced or has just started, so restarting another one could lose the quorum. Wait until the rollout or the drain has ended and retry, %s" $override) }}
{{- end }}
{{- end }}
{{- end }}
