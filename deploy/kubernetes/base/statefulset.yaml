# Generated from the Helm chart: run 'go test -run TestHelmChart -update' in deploy.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lookupd
spec:
  replicas: 3
  serviceName: lookupd-peers
  # No peer becomes ready before a majority runs, so all must start at once.
  podManagementPolicy: Parallel
  # An update still restarts one peer at a time, and waits until it is ready.
  updateStrategy: {type: RollingUpdate}
  selector:
    matchLabels: {app.kubernetes.io/name: lookupd}
  template:
    metadata:
      labels: {app.kubernetes.io/name: lookupd}
      annotations: {"prometheus.io/port":"4161","prometheus.io/scrape":"true"}
    spec:
      # A Service called lookupd would set LOOKUPD_PORT and other variables in each pod.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 50
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app.kubernetes.io/name: lookupd}}
        # If a node with two of three peers fails, the quorum is lost.
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector: {matchLabels: {app.kubernetes.io/name: lookupd}}
      containers:
        - name: lookupd
          image: "lookupd:dev"
          command:
            - /lookupd
            - -join=lookupd-peers,lookupd-nsqd
            - -broadcast-address=$(POD_NAME).lookupd-peers.$(POD_NAMESPACE).svc
            # DNS may still return the previous IP address for that name.
            - -gossip-advertise-address=$(POD_IP)
            - -secrets-dir=/run/secrets/lookupd
          envFrom:
            - configMapRef: {name: lookupd-env}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: LOOKUPD_DATA_PATH, value: /data/lookupd}
            - {name: GOMEMLIMIT, value: 384MiB}
          ports:
            - {name: tcp, containerPort: 4160}
            - {name: http, containerPort: 4161}
            - {name: peer, containerPort: 4162}
            - {name: gossip, containerPort: 4163}
            - {name: gossip-udp, containerPort: 4163, protocol: UDP}
          # The peer keeps serving until the nsqds have reconnected to the one that was restarted before it.
          # Do not use minReadySeconds for that: node drains ignore it, and Kubernetes 1.37 may delete all pods at once.
          lifecycle: {preStop: {sleep: {seconds: 35}}}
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
          resources: {"limits":{"memory":"512Mi"},"requests":{"cpu":"250m","memory":"128Mi"}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            # The group may write to the volume itself, so lookupd creates a private directory in it.
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /run/secrets/lookupd, readOnly: true}
      volumes:
        - name: secrets
          # The group may read the files. Without subPath, a changed Secret reaches running pods.
          secret: {secretName: lookupd, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: ["ReadWriteOnce"]
        resources: {requests: {storage: 4Gi}}
