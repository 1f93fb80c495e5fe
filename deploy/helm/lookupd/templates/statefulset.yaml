{{- $name := include "fullname" . }}
{{- /* New values may be missing: "helm upgrade --reuse-values" has only those of the installed chart. */}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ include "labels" . }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $name }}-peers
  # No peer becomes ready before a majority runs, so all must start at once.
  podManagementPolicy: Parallel
  # An update still restarts one peer at a time, and waits until it is ready.
  updateStrategy: {type: RollingUpdate}
  {{- /*
  The pause between two pods is their preStop hook. The pods of chart 0.6.0 have a short one, and rely on
  minReadySeconds instead, so the installed value stays while any of them may be left.
  */}}
  {{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- $stopsEarly := lt (int .spec.template.spec.terminationGracePeriodSeconds) 50 }}
  {{- $hasOlderPods := lt (int (.status).updatedReplicas) (int .spec.replicas) }}
  {{- if and .spec.minReadySeconds (or $stopsEarly $hasOlderPods) }}
  minReadySeconds: {{ .spec.minReadySeconds }}
  {{- end }}
  {{- end }}
  selector:
    matchLabels: {{ include "labels" . }}
  template:
    metadata:
      labels: {{ include "labels" . }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- pick .Values "imagePullSecrets" "priorityClassName" "serviceAccountName" "nodeSelector" "tolerations" "affinity" | toYaml | nindent 6 }}
      # A Service called lookupd would set LOOKUPD_PORT and other variables in each pod.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 50
      securityContext: {{- include "podSecurityContext" . | nindent 8 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {{ include "labels" . }}}
        # If a node with two of three peers fails, the quorum is lost.
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector: {matchLabels: {{ include "labels" . }}}
      containers:
        - name: lookupd
          image: {{ include "image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - /lookupd
            - -join=$(JOIN)
            - -broadcast-address=$(POD_NAME).{{ $name }}-peers.$(POD_NAMESPACE).svc
            # DNS may still return the previous IP address for that name.
            - -gossip-advertise-address=$(POD_IP)
            {{- /* A release may be pinned to an image that does not know -secrets-dir. */}}
            {{- if regexMatch `^v?0\.[0-6]\.` (toString .Values.image.tag) }}
            - -peer-tls-cert=/run/secrets/lookupd/peer.pem
            - -peer-tls-key=/run/secrets/lookupd/peer-key.pem
            - -peer-tls-root-ca-file=/run/secrets/lookupd/ca.pem
            - -gossip-key-file=/run/secrets/lookupd/gossip.key
            {{- else }}
            - -secrets-dir=/run/secrets/lookupd
            {{- end }}
            {{- with .Values.onNoQuorum }}
            - -on-no-quorum={{ . }}
            {{- end }}
            {{- with .Values.waitForCommit }}
            - -wait-for-commit={{ . }}
            {{- end }}
            {{- if .Values.repairChannels }}
            - -repair-channels
            {{- end }}
            {{- range $network, $port := .Values.networkPorts }}
            - -network-http-address={{ $network }}=:{{ $port }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ . | quote }}
            {{- end }}
          envFrom:
            - configMapRef: {name: {{ $name }}-env}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: LOOKUPD_DATA_PATH, value: /data/lookupd}
            {{- with ((.Values.resources).limits).memory }}
            - {name: GOMEMLIMIT, value: {{ include "gomemlimit" (toString .) }}}
            {{- end }}
            {{- /* An unset value, as after "helm upgrade --reuse-values", means true. */}}
            {{- if eq (toString .Values.repairStartingNsqds) "false" }}
            # An older image ignores this variable, but would refuse the flag.
            - {name: LOOKUPD_REPAIR_STARTING_NSQDS, value: "false"}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: tcp, containerPort: 4160}
            - {name: http, containerPort: 4161}
            - {name: peer, containerPort: 4162}
            - {name: gossip, containerPort: 4163}
            - {name: gossip-udp, containerPort: 4163, protocol: UDP}
          {{- if semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version }}
          # The peer keeps serving until the nsqds have reconnected to the one that was restarted before it.
          # Do not use minReadySeconds for that: node drains ignore it, and Kubernetes 1.37 may delete all pods at once.
          lifecycle: {preStop: {sleep: {seconds: 35}}}
          {{- end }}
          # So that "kubectl describe pod" shows why it ended.
          terminationMessagePolicy: FallbackToLogsOnError
          # lookupd loads its state before it listens.
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources: {{ toJson .Values.resources }}
          securityContext: {{- include "securityContext" . | nindent 12 }}
          volumeMounts:
            # The group may write to the volume itself, so lookupd creates a private directory in it.
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /run/secrets/lookupd, readOnly: true}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: secrets
          # The group may read the files. Without subPath, a changed Secret reaches running pods.
          secret: {secretName: {{ .Values.existingSecret }}, defaultMode: 0440}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: {{ toJson (.Values.persistence.accessModes | default (list "ReadWriteOnce")) }}
        storageClassName: {{ if ne "-" (.Values.persistence.storageClass | default "-") }}{{ .Values.persistence.storageClass }}{{ end }}
        resources: {requests: {storage: {{ .Values.persistence.size }}}}
