{{- /* With podManagementPolicy Parallel, a rollout can delete a pod while another one is down. */}}
{{- if and .Release.IsUpgrade (not .Values.skipUpgradeCheck) }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "fullname" .) }}
{{- $ready := int (.status).readyReplicas }}
{{- /* Before a scale-down, the surplus peers have been removed from the cluster and are not ready. */}}
{{- $needed := min .spec.replicas $.Values.replicaCount }}
{{- if lt $ready $needed }}
{{- fail (printf "only %d of %d lookupd peers are ready, so restarting another one could lose the quorum. Repair the cluster first (lookupctl check), or upgrade anyway with --set skipUpgradeCheck=true" $ready $needed) }}
{{- end }}
{{- end }}
{{- end }}
