# What the pipeline writes to. The secret `postgres` has the password in the key `postgres`, where Compose looks for it.
apiVersion: cloudless.dev/v1
kind: Bucket
metadata: {name: lake}
spec: {}
---
apiVersion: cloudless.dev/v1
kind: Volume
metadata: {name: postgres}
spec: {size: 512Mi}
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: postgres}
spec:
  volumes: [{name: data, persistent: {name: postgres}}]
  containers:
    - name: postgres
      image: postgres:17
      env: [{name: POSTGRES_PASSWORD, valueFrom: {secretKeyRef: {name: postgres, key: postgres}}}]
      ports: [{containerPort: 5432}]
      readinessProbe: {exec: {command: [pg_isready, -h, 127.0.0.1]}, period: 1s}
      resources: {limits: {memory: 512Mi}}
      volumeMounts: [{name: data, mountPath: /var/lib/postgresql/data}]
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: postgres}
spec:
  workload: postgres
  ports: [{port: 5432}]
