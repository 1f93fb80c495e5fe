{{- define "fullname" }}{{ tpl (.Values.fullnameOverride | default .Chart.Name) . }}{{ end }}
{{- define "labels" }}{app.kubernetes.io/name: {{ include "fullname" . }}}{{ end }}
{{- define "image" }}{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion | toJson | trimAll "\"" }}{{ end }}
{{- define "podSecurityContext" }}
{{- with .Values.podSecurityContext }}
{{- toYaml . }}
{{- else -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532
fsGroupChangePolicy: OnRootMismatch
seccompProfile: {type: RuntimeDefault}
{{- end }}
{{- end }}
{{- define "securityContext" }}
{{- with .Values.securityContext }}
{{- toYaml . }}
{{- else -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}
{{- end }}
{{- /* Three quarters of a quantity such as 1Gi, as Go writes it. */}}
{{- define "gomemlimit" }}
{{- $unit := regexFind "[A-Za-z]*$" . }}
{{- $bytes := dict "" 1.0 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024.0 "Mi" 1048576.0 "Gi" 1073741824.0 "Ti" 1099511627776.0 }}
{{- divf (mulf 0.75 (trimSuffix $unit .) (get $bytes $unit)) 1048576 | int64 }}MiB
{{- end }}
