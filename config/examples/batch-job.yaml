# A job of eight completions, three in parallel. Failures are retried; the job is deleted an hour after it finishes.
#
#   cloudlessctl apply -f config/examples/batch-job.yaml
#   cloudlessctl wait workload/batch --for complete
apiVersion: cloudless.dev/v1
kind: Workload
metadata:
  name: batch
spec:
  type: job
  completion: {parallelism: 3, completions: 8, ttlAfterFinished: 1h, activeDeadline: 10m}
  restartPolicy: {policy: OnFailure, maxRetries: 2}
  containers:
    - name: piece
      image: cloudless.local/web:demo
      command: [/bin/sh, -c, "sleep 2; echo done"]
      resources:
        requests: {cpu: 100m, memory: 32Mi}
        limits: {memory: 64Mi, pids: 32}
