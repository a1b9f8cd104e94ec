# Custom conditions in the Common Expression Language (cel.dev). A rule matches when its expression is true. An expression
# that fails, for example on a missing label, denies the write: test with has() or `in` first.
apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: expressions}
spec:
  rules:
    - name: owner
      effect: deny
      message: label the workload with the team that owns it
      cel: '!("team" in metadata.labels)'
    - name: priority
      effect: deny
      message: priorities above 80 are for operators of the platform
      cel: 'spec.priority > 80 && actor.role != "admin"'
    - name: ready
      effect: audit
      cel: 'spec.type == "service" && spec.containers.exists(c, !has(c.readinessProbe))'
    - name: outside
      effect: deny
      message: in billing, a workload says where it connects to (spec.egress)
      cel: 'metadata.namespace == "billing" && !has(spec.egress)'
