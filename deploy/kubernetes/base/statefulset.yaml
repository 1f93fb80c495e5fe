apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lookupd
spec:
  replicas: 3
  serviceName: lookupd-peers
  # All at once: no peer is ready before a majority runs.
  podManagementPolicy: Parallel
  # One after the other all the same, each when the one before is ready.
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: lookupd}
  template:
    metadata:
      labels: {app.kubernetes.io/name: lookupd}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "4161"}
    spec:
      # A Service called lookupd would put LOOKUPD_PORT and more into each pod.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 15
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
        # Two peers on one host that dies are no quorum.
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector: {matchLabels: {app.kubernetes.io/name: lookupd}}
      containers:
        - name: lookupd
          image: lookupd:dev
          # The pod's name is the node name. All addresses may change.
          command:
            - /lookupd
            - -join=lookupd-peers,lookupd-nsqd
            - -broadcast-address=$(POD_NAME).lookupd-peers.$(POD_NAMESPACE).svc
            # DNS may still return the previous IP address for that name.
            - -gossip-advertise-address=$(POD_IP)
            - -peer-tls-cert=/run/secrets/lookupd/peer.pem
            - -peer-tls-key=/run/secrets/lookupd/peer-key.pem
            - -peer-tls-root-ca-file=/run/secrets/lookupd/ca.pem
            - -gossip-key-file=/run/secrets/lookupd/gossip.key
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
            # Three quarters of the limit below.
            - {name: GOMEMLIMIT, value: 384MiB}
          ports:
            - {name: tcp, containerPort: 4160}
            - {name: http, containerPort: 4161}
            - {name: peer, containerPort: 4162}
            - {name: gossip, containerPort: 4163}
            - {name: gossip-udp, containerPort: 4163, protocol: UDP}
          # The peer keeps serving until every node has taken it out of the Services.
          lifecycle: {preStop: {sleep: {seconds: 3}}}
          # So that "kubectl describe pod" shows why it ended.
          terminationMessagePolicy: FallbackToLogsOnError
          # The state is loaded before it listens.
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Without a quorum this fails, unless -on-no-quorum is stale.
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources:
            requests: {cpu: 250m, memory: 128Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            # lookupd makes a directory of its own in it: that of the volume is open to the group.
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /run/secrets/lookupd, readOnly: true}
      volumes:
        - name: secrets
          # docs/kubernetes.md has the command that creates it.
          # Files of root that the group may read; no subPath, so they change in place.
          secret: {secretName: lookupd, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 4Gi}}
