# Sets labels and taints on a node that has already joined.
# Labels and taints that are not listed here are unchanged.
#
#   cloudlessctl apply -f config/examples/nodes/pi-1.yaml
apiVersion: cloudless.dev/v1
kind: Node
metadata:
  name: pi-1
  labels: {disk: ssd, room: attic}
spec:
  taints:
    - {key: slow, effect: PreferNoSchedule}
