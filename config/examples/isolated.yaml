# A hardened replica: a strict seccomp profile, no capabilities, a user namespace (Linux 5.19), a read-only root file
# system, limits on memory, processes, disk and egress bandwidth, and no connections to hosts outside the fabric. See
# `cloudlessctl explain workload.spec.securityContext` for the other options.
apiVersion: cloudless.dev/v1
kind: Workload
metadata:
  name: isolated
  labels: {app: isolated}
spec:
  replicas: 1
  volumes:
    - name: work
      ephemeral: {sizeLimit: 64Mi}
  containers:
    - name: main
      image: cloudless.local/web:demo
      command: [/bin/sh, -c, "while true; do date >> /work/log; sleep 5; done"]
      volumeMounts: [{name: work, mountPath: /work}]
      resources:
        requests: {cpu: 20m, memory: 16Mi}
        limits: {memory: 32Mi, pids: 32, storage: 16Mi, egress: 1Mbps}
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    readOnlyRootFilesystem: true
    capabilities: {drop: [ALL]}
    seccompProfile: {type: Strict}
    hostUsers: false
  egress: {allow: []}
