{{- /*
"helm rollback" renders no templates, so upgrade-check.yaml cannot refuse it. It runs this hook of the revision that it returns to.
The lookup finds nothing in "helm template", whose output other tools would apply as an ordinary Job.
*/}}
{{- if and (not .Values.skipUpgradeCheck) (lookup "v1" "Service" .Release.Namespace "") }}
{{- $name := include "fullname" . }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-rollback-check
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template:
    spec:
      {{- pick .Values "imagePullSecrets" "priorityClassName" "serviceAccountName" "nodeSelector" "tolerations" | toYaml | nindent 6 }}
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext: {{- include "podSecurityContext" . | nindent 8 }}
      containers:
        - name: check
          image: {{ include "image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - /lookupctl
            - helm-rollback-check
            {{- /* These are the pods that the rollback would delete. A cluster has at most nine voters. */}}
            {{- range untilStep (int .Values.replicaCount) 9 1 }}
            - {{ $name }}-{{ . }}.{{ $name }}-peers.{{ $.Release.Namespace }}.svc:4161
            {{- end }}
          resources: {{ toJson .Values.resources }}
          securityContext: {{- include "securityContext" . | nindent 12 }}
{{- end }}
