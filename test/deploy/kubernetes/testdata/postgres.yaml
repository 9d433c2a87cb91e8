# A disposable PostgreSQL with the databases klatch and shop. It requires TLS, and the password in the Secret db.
apiVersion: v1
kind: Pod
metadata:
  name: db
  labels: {app: db}
spec:
  terminationGracePeriodSeconds: 1
  securityContext: {runAsNonRoot: true, runAsUser: 999, fsGroup: 999, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: postgres
      image: postgres:15
      env: [{name: PGDATA, value: /tmp/data}]
      command:
        - sh
        - -ec
        - |
          initdb --username klatch --pwfile /secret/db-password --locale C --encoding UTF8 --no-sync
          echo 'hostssl all all all scram-sha-256' > $PGDATA/pg_hba.conf
          printf 'CREATE DATABASE %s\n' klatch shop | postgres --single -F postgres
          exec postgres -F -h '*' -k /tmp --ssl=on --ssl-cert-file=/secret/db.pem --ssl-key-file=/secret/db.key
      readinessProbe: {tcpSocket: {port: 5432}, periodSeconds: 2}
      resources: {requests: {cpu: 100m}}
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: secret, mountPath: /secret}]
  volumes: [{name: secret, secret: {secretName: db, defaultMode: 0440}}]
---
apiVersion: v1
kind: Service
metadata:
  name: db
spec:
  selector: {app: db}
  ports: [{port: 5432}]
