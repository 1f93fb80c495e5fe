# An nsqd on node1, which the tests never stop. The test replaces $NAME and $LOOKUPDS.
apiVersion: v1
kind: Pod
metadata: {name: $NAME}
spec:
  nodeName: node1
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: nsqd
      image: test.invalid/nsqd:1
      command: [/nsqd, -data-path=/data, -broadcast-address=$(POD_IP), $LOOKUPDS]
      env: [{name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}]
      readinessProbe: {httpGet: {path: /ping, port: 4151}, periodSeconds: 2}
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, emptyDir: {}}]
