# Generated from deploy/helm/klatch by: make kubernetes. See docs/operations/kubernetes.md.
---
# Rebuilds the embedded store from one volume. The pod changes nothing until someone attaches and types yes, so a
# rollback or a repeated sync cannot start a recovery.
apiVersion: v1
kind: Pod
metadata:
  name: klatch-0-recovery
  labels:
    app.kubernetes.io/component: recovery
    app.kubernetes.io/instance: klatch
    app.kubernetes.io/name: klatch
    app.kubernetes.io/version: dev
    kuma.io/sidecar-injection: disabled
    sidecar.istio.io/inject: "false"
  annotations:
    consul.hashicorp.com/connect-inject: "false"
    dapr.io/enabled: "false"
    linkerd.io/inject: disabled
    sidecar.istio.io/inject: "false"
    vault.hashicorp.com/agent-inject: "false"
spec:
  serviceAccountName: klatch
  automountServiceAccountToken: false
  restartPolicy: Never
  terminationGracePeriodSeconds: 1 # an interrupted recovery can be repeated
  securityContext:
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 65532
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: recovery
      image: "klatch:dev"
      imagePullPolicy: IfNotPresent
      securityContext:
        allowPrivilegeEscalation: false
        capabilities:
          drop:
          - ALL
        readOnlyRootFilesystem: true
      args: [store, recover, --secret-file, /run/secrets/klatch/cluster_secret, /var/lib/klatch]
      stdin: true
      stdinOnce: true
      resources:
        limits:
          memory: 2Gi
        requests:
          cpu: 250m
          memory: 512Mi
      volumeMounts:
        - {name: data, mountPath: /var/lib/klatch}
        - {name: secret, mountPath: /run/secrets/klatch, readOnly: true}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-klatch-0}
    - name: secret
      secret: {secretName: klatch}
