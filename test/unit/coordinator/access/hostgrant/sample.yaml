# For test/conformance/test_kinds.py: a resource, then an update of it.
apiVersion: cloudless.dev/v1
kind: HostGrant
metadata: {name: sample}
spec: {nodes: [{node: nas, devices: [/dev/dri]}]}
---
apiVersion: cloudless.dev/v1
kind: HostGrant
metadata: {name: sample}
spec: {nodes: [{node: nas, hostPaths: ["/srv/media:ro"], hostNamespaces: [network]}]}
