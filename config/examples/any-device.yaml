# One workload for all device types: a container on nodes with containerd, a WebAssembly module on a phone, and a plain
# process elsewhere. Each replica uses the first of the three that its device supports.
#
#   cloudlessctl image import hello.wasm --reference hello:1
#   cloudlessctl apply -f config/examples/any-device.yaml
apiVersion: cloudless.dev/v1
kind: Workload
metadata:
  name: hello
spec:
  type: job
  completion: {completions: 1}
  restartPolicy: {policy: OnFailure, maxRetries: 2}
  containers:
    - name: hello
      image: cloudless.local/web:demo
      command: [/bin/echo, hello]
      module: hello:1
      process: [/bin/echo, hello]
      resources:
        requests: {cpu: 50m, memory: 16Mi}
        limits: {memory: 32Mi, pids: 16}
