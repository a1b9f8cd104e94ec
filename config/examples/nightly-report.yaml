# Runs every night at 02:30 Berlin time. When daylight saving time skips 02:30, it runs at the clock change; when 02:30
# occurs twice, it runs once. If runs were missed while the fabric was down, one catch-up run starts.
#
#   cloudlessctl apply -f config/examples/nightly-report.yaml
#   cloudlessctl describe workload nightly-report
#   cloudlessctl run nightly-report
apiVersion: cloudless.dev/v1
kind: Workload
metadata:
  name: nightly-report
spec:
  type: cron
  schedule:
    cron: "30 2 * * *"
    timeZone: Europe/Berlin
    concurrency: Forbid
    missed: RunOnce
    history: 3
  completion: {completions: 1, activeDeadline: 30m}
  restartPolicy: {policy: OnFailure, maxRetries: 3}
  containers:
    - name: report
      image: cloudless.local/web:demo
      command: [/bin/sh, -c, "date; echo done"]
      resources:
        requests: {cpu: 50m, memory: 32Mi}
        limits: {memory: 64Mi, pids: 32}
  placement:
    tolerations: [{key: battery, operator: Exists, effect: PreferNoSchedule}]
