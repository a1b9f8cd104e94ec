"""Invalid manifests: each problem names its file, line, path and remedy, and no problem hides another."""

from __future__ import annotations

import textwrap

import pytest

from cloudless.manifest import Parsed, Source, parse

# Line numbers below count from the first line of this base manifest.
FRAME = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web}
spec:
  replicas: 2
  containers:
    - name: web
      image: nginx:1.27
"""


def problems(text: str, name: str = "web.yaml") -> list[str]:
    return [str(problem) for problem in read(text, name).problems]


def read(text: str | bytes, name: str = "web.yaml") -> Parsed:
    return parse([Source(name, text)])


def test_the_base_manifest_is_valid() -> None:
    assert problems(FRAME) == []


# Each case changes the base manifest, by replacing a line or appending text, and causes one problem.
NAME = "write a lower-case name such as api.example.com, or *.example.com for all subdomains"
CASES: dict[str, tuple[str, str, int, str, str, str]] = {
    "unknown field, misspelt": (
        "      image: nginx:1.27", "      imagee: nginx:1.27", 8, "spec.containers[0].imagee",
        "unknown field 'imagee'", "did you mean 'image'?",
    ),
    "unknown field, nothing near": (
        "", "  zzz: 1\n", 9, "spec.zzz", "unknown field 'zzz'",
        "it has type, replicas, priority, containers, placement, restartPolicy, rollout, disruption, termination, "
        "securityContext, schedule, completion, volumes, imagePullSecrets, egress, shmSize, initContainers, "
        "ordinals, dependsOn, replicaLabels, replicaAnnotations, hostname, subdomain, domainname, hostAliases, dns, "
        "serviceAccount, bucket or shareProcessNamespace",
    ),
    "unknown field of Kubernetes": (
        "", "      livenessProbe: {tcpSocket: {port: 80}}\n", 9, "spec.containers[0].livenessProbe.tcpSocket",
        "unknown field 'tcpSocket'", "did you mean 'tcp'?",
    ),
    "field in the wrong place": (
        "", "  nodeSelector: {arch: arm64}\n", 9, "spec.nodeSelector", "unknown field 'nodeSelector'",
        "did you mean 'placement.nodeSelector'?",
    ),
    "unknown field of the document": (
        "", "sepc: {}\n", 9, "sepc", "unknown field 'sepc'", "did you mean 'spec'?",
    ),
    "unknown field of metadata": (
        "metadata: {name: web}", "metadata: {name: web, label: {a: b}}", 3, "metadata.label",
        "unknown field 'label'", "did you mean 'labels'?",
    ),
    "the same field twice in two spellings": (
        "", "      workingDir: /a\n      working_dir: /b\n", 10, "spec.containers[0].workingDir",
        "the same field as 'workingDir'", "remove one of the two",
    ),
    "number for text": (
        "      image: nginx:1.27", "      image: 1.27", 8, "spec.containers[0].image",
        "expected text, got the number 1.27", 'quote it: "1.27"',
    ),
    "boolean for text": (
        "", "      env: [{name: A, value: true}]\n", 9, "spec.containers[0].env[0].value",
        "expected text, got true", 'quote it: "true"',
    ),
    "number as a label": (
        "metadata: {name: web}", "metadata: {name: web, labels: {tier: 1}}", 3, "metadata.labels.tier",
        "expected text, got the number 1", 'quote it: "1"',
    ),
    "empty label": (
        "metadata: {name: web}", "metadata: {name: web, labels: {tier: }}", 3, "metadata.labels.tier",
        "expected text, got nothing", 'write "" for an empty text',
    ),
    "text for a number": (
        "  replicas: 2", "  replicas: two", 5, "spec.replicas",
        "expected a whole number, got the text 'two'", "write digits only",
    ),
    "quoted number": (
        "  replicas: 2", '  replicas: "2"', 5, "spec.replicas",
        "expected a whole number, got the text '2'", "remove the quotes: 2",
    ),
    "fraction": (
        "  replicas: 2", "  replicas: 2.5", 5, "spec.replicas",
        "expected a whole number, got the number 2.5", "write digits only",
    ),
    "enormous number": (
        "  replicas: 2", f"  replicas: {'9' * 5000}", 5, "spec.replicas",
        f"{'9' * 40} is out of range", "use a smaller number",
    ),
    "negative replicas": (
        "  replicas: 2", "  replicas: -1", 5, "spec.replicas",
        "-1 is out of range", "use a number from 0 to 10000",
    ),
    "too many replicas": (
        "  replicas: 2", "  replicas: 10001", 5, "spec.replicas",
        "10001 is out of range", "use a number from 0 to 10000",
    ),
    "priority out of range": (
        "", "  priority: 101\n", 9, "spec.priority", "101 is out of range", "use a number from 0 to 100",
    ),
    "list for a mapping": (
        "", "  placement: [zone]\n", 9, "spec.placement", "expected a mapping, got a list",
        "write key: value lines under it",
    ),
    "mapping for a list": (
        "", "      ports: {containerPort: 80}\n", 9, "spec.containers[0].ports", "expected a list, got a mapping",
        "write it as - item lines or [a, b]",
    ),
    "text for a list": (
        "", "      args: --fast\n", 9, "spec.containers[0].args", "expected a list, got the text '--fast'",
        "write it as - item lines or [a, b]",
    ),
    "empty item": (
        "", "      args: [a, ]\n      env: [~]\n", 10, "spec.containers[0].env[0]", "the item is empty",
        "write a value or remove it",
    ),
    "yes is not true": (
        "", "      securityContext: {runAsNonRoot: yes}\n", 9, "spec.containers[0].securityContext.runAsNonRoot",
        "expected true or false, got the text 'yes'", "write true or false",
    ),
    "bad CPU": (
        "", "      resources: {requests: {cpu: 250x}}\n", 9, "spec.containers[0].resources.requests.cpu",
        "'250x' is not a CPU quantity", "write a number of CPUs such as 250m, 0.5 or 2",
    ),
    "CPU too fine": (
        "", "      resources: {requests: {cpu: 0.0001}}\n", 9, "spec.containers[0].resources.requests.cpu",
        "'0.0001' is finer than one milli-CPU (1m)", "write a number of CPUs such as 250m, 0.5 or 2",
    ),
    "bad size": (
        "", "      resources: {limits: {memory: 128mb}}\n", 9, "spec.containers[0].resources.limits.memory",
        "'128mb' is not a size", "write a size such as 128Mi, 2Gi or 500M",
    ),
    "size without a unit": (
        "", "      resources: {limits: {memory: 128}}\n", 9, "spec.containers[0].resources.limits.memory",
        "a memory limit of 128 bytes is too low", "use at least 1Mi; a unit may be missing, as in 128Mi",
    ),
    "request above limit": (
        "", "      resources: {requests: {memory: 2Gi}, limits: {memory: 1Gi}}\n", 9,
        "spec.containers[0].resources.requests.memory", "the request 2Gi is above the limit 1Gi",
        "lower the request or raise the limit",
    ),
    "zero request": (
        "", "      resources: {requests: {cpu: 0}}\n", 9, "spec.containers[0].resources.requests.cpu",
        "0 is not allowed here", "leave it out for the default of 50m, or raise it",
    ),
    "bad duration": (
        "", "  termination: {gracePeriod: 10 s}\n", 9, "spec.termination.gracePeriod",
        "'10 s' is not a duration", "write a duration such as 30s, 1m30s or 250ms",
    ),
    "duration without a unit": (
        "", "  termination: {gracePeriod: 10}\n", 9, "spec.termination.gracePeriod",
        "'10' is not a duration", "add a unit: 10s",
    ),
    "zero grace period": (
        "", "  termination: {gracePeriod: 0s}\n", 9, "spec.termination.gracePeriod",
        "0 is not allowed here", "leave it out for the default of 10s, or raise it",
    ),
    "zero threshold": (
        "", "      readinessProbe: {tcp: {port: 80}, failureThreshold: 0}\n", 9,
        "spec.containers[0].readinessProbe.failureThreshold",
        "0 is not allowed here", "leave it out for the default of 3, or raise it",
    ),
    "duration longer than a year": (
        "", "  disruption: {offlineGrace: 9000h}\n", 9, "spec.disruption.offlineGrace",
        "the duration is longer than 366 days", "use a shorter duration",
    ),
    "lease that could not be renewed": (
        "", "  disruption: {leaseDuration: 9s}\n", 9, "spec.disruption.leaseDuration",
        "the lease is too short to be renewed in time", "use a duration from 10s to 2160h",
    ),
    "lease that would not end": (
        "", "  disruption: {leaseDuration: 2161h}\n", 9, "spec.disruption.leaseDuration",
        "the lease is longer than 90 days", "use a duration from 10s to 2160h",
    ),
    "deadline that no replica can meet": (
        "", "  rollout: {minReadySeconds: 9, progressDeadline: 5s}\n", 9, "spec.rollout.progressDeadline",
        "no replica can become available within the deadline, which is shorter than minReadySeconds",
        "raise progressDeadline or lower minReadySeconds",
    ),
    "unknown word": (
        "", "  restartPolicy: {policy: always}\n", 9, "spec.restartPolicy.policy",
        "'always' is not one of Always, OnFailure, Never", "did you mean 'Always'?",
    ),
    "unknown type": (
        "", "  type: deployment\n", 9, "spec.type",
        "'deployment' is not one of service, system, job, cron", "use service, system, job or cron",
    ),
    "name missing": (
        "metadata: {name: web}", "metadata: {}", 3, "metadata.name",
        "a name is required", "use at most 63 of a-z, 0-9 and -, with a letter or digit at both ends",
    ),
    "bad name": (
        "metadata: {name: web}", "metadata: {name: Web_1}", 3, "metadata.name",
        "'Web_1' is not a valid name", "use at most 63 of a-z, 0-9 and -, with a letter or digit at both ends",
    ),
    "bad label": (
        "metadata: {name: web}", "metadata: {name: web, labels: {app: a b}}", 3, "metadata.labels.app",
        "'a b' is not a label value",
        "use at most 63 letters, digits, -, _ and ., with a letter or digit at both ends",
    ),
    "image missing": (
        "      image: nginx:1.27", "      args: [x]", 7, "spec.containers[0].image",
        "an image is required", "name one, such as docker.io/library/nginx:1.27",
    ),
    "a command without an image": (
        "      image: nginx:1.27", "      module: hello:1\n      command: [x]", 9, "spec.containers[0].command",
        "command requires an image", "write the whole argv in args",
    ),
    "a module that is asked how it is": (
        "      image: nginx:1.27", "      module: hello:1\n      livenessProbe: {exec: {command: [x]}}", 9,
        "spec.containers[0].livenessProbe", "a module does not support probes", "remove the probe or the module",
    ),
    "bad image": (
        "      image: nginx:1.27", "      image: Nginx:1.27", 8, "spec.containers[0].image",
        "'Nginx:1.27' is not an image reference",
        "write registry/name:tag or registry/name@sha256:digest, the name in lower case",
    ),
    "no containers": (
        "  replicas: 2\n  containers:\n    - name: web\n      image: nginx:1.27", "  containers: []", 5,
        "spec.containers", "a workload needs at least one container", "add one with a name and an image",
    ),
    "duplicate container name": (
        "", "    - {name: web, image: redis}\n", 9, "spec.containers[1].name",
        "the name 'web' is already used by spec.containers[0]", "rename one",
    ),
    "duplicate variable": (
        "", "      env: [{name: A, value: x}, {name: A, value: y}]\n", 9, "spec.containers[0].env[1].name",
        "'A' is already set by spec.containers[0].env[0]", "remove one of the two",
    ),
    "bad variable name": (
        "", "      env: [{name: A=B, value: x}]\n", 9, "spec.containers[0].env[0].name",
        "'A=B' is not a valid variable name", "use at most 1024 printable characters other than =",
    ),
    "port out of range": (
        "", "      ports: [{containerPort: 70000}]\n", 9, "spec.containers[0].ports[0].containerPort",
        "70000 is out of range", "use a number from 1 to 65535",
    ),
    "port taken in another container": (
        "", "      ports: [{containerPort: 80}]\n    - {name: b, image: redis, ports: [{containerPort: 80}]}\n", 10,
        "spec.containers[1].ports[0].containerPort",
        "port 80/TCP is already used by spec.containers[0].ports[0].containerPort", "use another port",
    ),
    "host port twice": (
        "", "      ports: [{containerPort: 1, hostPort: 90}, {containerPort: 2, hostPort: 90}]\n", 9,
        "spec.containers[0].ports[1].hostPort",
        "port 90/TCP is already used by spec.containers[0].ports[0].hostPort", "use another port",
    ),
    "port name twice": (
        "", "      ports:\n        - {name: a, containerPort: 1}\n        - {name: a, containerPort: 2}\n", 11,
        "spec.containers[0].ports[1].name", "the name 'a' is already used by spec.containers[0].ports[0]",
        "rename one",
    ),
    "probe without a kind": (
        "", "      readinessProbe: {period: 1s}\n", 9, "spec.containers[0].readinessProbe",
        "a probe needs a kind", "give exactly one of http, tcp, exec and grpc",
    ),
    "probe of two kinds": (
        "", "      readinessProbe: {tcp: {port: 80}, exec: {command: ['true']}}\n", 9,
        "spec.containers[0].readinessProbe", "a probe has one kind, not tcp and exec",
        "give exactly one of http, tcp, exec and grpc",
    ),
    "probe of an unnamed port": (
        "", "      readinessProbe: {http: {port: http}}\n", 9, "spec.containers[0].readinessProbe.http.port",
        "the container has no port named 'http'", "use a number or one of its named ports (none)",
    ),
    "probe path": (
        "", "      readinessProbe: {http: {port: 80, path: healthz}}\n", 9,
        "spec.containers[0].readinessProbe.http.path", "'healthz' is not a path", "start it with /",
    ),
    "unknown capability": (
        "", "      securityContext: {capabilities: {add: [NET_FLY]}}\n", 9,
        "spec.containers[0].securityContext.capabilities.add[0]", "'NET_FLY' is not a capability",
        "use a name of capabilities(7) without CAP_, such as NET_BIND_SERVICE",
    ),
    "capability with its prefix": (
        "", "      securityContext: {capabilities: {drop: [CAP_CHOWN]}}\n", 9,
        "spec.containers[0].securityContext.capabilities.drop[0]", "'CAP_CHOWN' is not spelled as expected",
        "write CHOWN",
    ),
    "all capabilities": (
        "", "      securityContext: {capabilities: {add: [ALL]}}\n", 9,
        "spec.containers[0].securityContext.capabilities.add[0]", "ALL cannot be added",
        "add the capabilities by name",
    ),
    "toleration operator": (
        "", "  placement: {tolerations: [{key: a, operator: Is}]}\n", 9, "spec.placement.tolerations[0].operator",
        "'Is' is not an operator", "use Equal or Exists",
    ),
    "toleration value": (
        "", "  placement: {tolerations: [{key: a, operator: Exists, value: b}]}\n", 9,
        "spec.placement.tolerations[0].value", "Exists takes no value", "remove the value or use Equal",
    ),
    "spread without a key": (
        "", "  placement: {spread: [{maxSkew: 1}]}\n", 9, "spec.placement.spread[0].topologyKey",
        "a topology key is required", "use node, zone, region or a node label's key",
    ),
    "too many available": (
        "", "  rollout: {minAvailable: 3}\n", 9, "spec.rollout.minAvailable",
        "3 replicas cannot stay available out of 2", "lower minAvailable or raise replicas",
    ),
    "a rollout that cannot move": (
        "", "  rollout: {maxSurge: 0, maxUnavailable: 0}\n", 9, "spec.rollout.maxSurge",
        "maxSurge and maxUnavailable cannot both be 0", "raise one of the two",
    ),
    "backoff upside down": (
        "", "  restartPolicy: {backoff: {initial: 1m, max: 1s}}\n", 9, "spec.restartPolicy.backoff.max",
        "the maximum backoff is shorter than the initial backoff", "lower backoff.initial or raise backoff.max",
    ),
    # Known, but not honoured by this version.
    "secret without a key": (
        "", "      env: [{name: A, valueFrom: {secretKeyRef: {name: db}}}]\n", 9,
        "spec.containers[0].env[0].valueFrom.secretKeyRef.key", "a key is required",
        "list its keys with: cloudlessctl secret describe NAME",
    ),
    "secret and value": (
        "", "      env: [{name: A, value: x, valueFrom: {secretKeyRef: {name: db, key: k}}}]\n", 9,
        "spec.containers[0].env[0].valueFrom", "a variable has a value or a source, not both", "remove one of the two",
    ),
    "a module's name": (
        "      image: nginx:1.27", "      module: a b", 8, "spec.containers[0].module",
        "'a b' is not a module reference",
        "write registry/name:tag, or the name given to `cloudlessctl image import FILE.wasm --reference`",
    ),
    "another port on the host's network": (
        "", "      ports: [{containerPort: 80, hostPort: 8080}]\n  securityContext: {hostNetwork: true}\n", 9,
        "spec.containers[0].ports[0].hostPort", "with hostNetwork, container port 80 is always host port 80",
        "leave it out",
    ),
    "the host's network for one container": (
        "", "      securityContext: {hostNetwork: true}\n", 9, "spec.containers[0].securityContext.hostNetwork",
        "the containers of a replica share their network", "set it in spec.securityContext.hostNetwork",
    ),
    "kernel settings of the host's network": (
        "", "      securityContext: {sysctls: [{name: net.core.somaxconn, value: 9}]}\n"
        "  securityContext: {hostNetwork: true}\n",
        9, "spec.containers[0].securityContext.sysctls[0].name",
        "net.core.somaxconn would change the host's own network", "remove it",
    ),
    "users for one container": (
        "", "      securityContext: {hostUsers: false}\n", 9, "spec.containers[0].securityContext.hostUsers",
        "the containers of a replica share their users", "set it in spec.securityContext.hostUsers",
    ),
    "privileged with users of its own": (
        "", "      securityContext: {privileged: true}\n  securityContext: {hostUsers: false}\n", 9,
        "spec.containers[0].securityContext.privileged", "host access does not work in a user namespace",
        "remove it, or hostUsers",
    ),
    "a user that it does not have": (
        "", "  securityContext: {hostUsers: false, runAsUser: 65536}\n", 9, "spec.securityContext.runAsUser",
        "65536 is outside the 65536 ids available with hostUsers: false", "use at most 65535",
    ),
    "users of its own in a virtual machine": (
        "", "  securityContext: {hostUsers: false, runtimeClassName: kata}\n", 9,
        "spec.securityContext.runtimeClassName", "the runtime class kata already isolates users",
        "remove one of the two",
    ),
    "a privileged process": (
        "      image: nginx:1.27", "      process: [sleep]\n      securityContext: {privileged: true}", 9,
        "spec.containers[0].securityContext.privileged", "a process cannot be privileged",
        "leave it out, or use only an image",
    ),
    "a process with users of its own": (
        "      image: nginx:1.27", "      process: [sleep]\n  securityContext: {hostUsers: false}", 9,
        "spec.securityContext.hostUsers", "a process does not support namespace options",
        "leave it out, or use only an image",
    ),
    "canary": (
        "", "  rollout: {strategy: Canary}\n", 9, "spec.rollout.canary.steps",
        "the strategy Canary needs at least one step",
        "give steps such as {weight: 10, pause: 5m}, or use RollingUpdate",
    ),
    "runtime class": (
        "", "  securityContext: {runtimeClassName: docker}\n", 9, "spec.securityContext.runtimeClassName",
        "'docker' is not a runtime class",
        "use runc or crun or gvisor or kata or firecracker or process or wasm, or leave it out",
    ),
    "seccomp profile from a file without its name": (
        "", "  securityContext: {seccompProfile: {type: Localhost}}\n", 9, "spec.securityContext.seccompProfile.path",
        "the type Localhost needs a path", "name a profile that is installed on the device",
    ),
    "a budget where disruptions are spoken of": (
        "", "  disruption: {minAvailable: 1}\n", 9, "spec.disruption.minAvailable", "unknown field 'minAvailable'",
        "did you mean 'rollout.minAvailable'?",
    ),
    "seccomp profile in another folder": (
        "", "  securityContext: {seccompProfile: {type: Localhost, path: ../etc/passwd}}\n", 9,
        "spec.securityContext.seccompProfile.path", "'../etc/passwd' is not a valid profile name",
        "use a file name without directories, such as mine.json",
    ),
    "a profile of no type": (
        "", "  securityContext: {appArmorProfile: {type: Strict}}\n", 9, "spec.securityContext.appArmorProfile.type",
        "'Strict' is not a profile type", "use RuntimeDefault, Localhost or Unconfined",
    ),
    "a kernel setting of the host": (
        "", "  securityContext: {sysctls: [{name: kernel.panic, value: 1}]}\n", 9,
        "spec.securityContext.sysctls[0].name", "'kernel.panic' is not an allowed sysctl",
        "a container can set net.*, fs.mqueue.* and the kernel.* of IPC; set others on the node",
    ),
    "a value that is none": (
        "", "  securityContext: {sysctls: [{name: kernel.shmmax, value: '$(id)'}]}\n", 9,
        "spec.securityContext.sysctls[0].value", "'$(id)' is not a valid sysctl value", "write a number",
    ),
    "a strict filter of a process": (
        "      image: nginx:1.27",
        "      process: [x]\n      securityContext: {seccompProfile: {type: Strict}}\n", 9,
        "spec.containers[0].securityContext.seccompProfile.type", "a process has a fixed profile and cannot use Strict",
        "leave it out, or use only an image",
    ),
    "kernel settings of a process": (
        "      image: nginx:1.27",
        "      process: [x]\n  securityContext: {sysctls: [{name: kernel.shmmax, value: 65536}]}\n", 9,
        "spec.securityContext.sysctls", "a process does not support sysctls",
        "leave it out, or use only an image",
    ),
    "an SELinux level": (
        "", "  securityContext: {seLinuxOptions: {level: 'a:b'}}\n", 9, "spec.securityContext.seLinuxOptions.level",
        "'a:b' is not a level", "write a level such as s0:c1,c2",
    ),
    "storage limit": (
        "", "      resources: {limits: {storage: 1Ki}}\n", 9, "spec.containers[0].resources.limits.storage",
        "a storage limit of 1024 bytes is too low", "use at least 1Mi",
    ),
    "egress limit": (
        "", "      resources: {limits: {egress: 1kbps}}\n", 9, "spec.containers[0].resources.limits.egress",
        "an egress limit of 1kbps is too low", "use at least 64kbps",
    ),
    "egress limit of a process": (
        "      image: nginx:1.27", "      process: [x]\n      resources: {limits: {egress: 1Mbps}}\n", 9,
        "spec.containers[0].resources.limits.egress", "egress cannot be limited for a process",
        "remove it; use requests.egress to reserve an amount",
    ),
    "egress to a name": (
        "", "  egress: {allow: [{cidr: example.com}]}\n", 9, "spec.egress.allow[0].cidr",
        "'example.com' is not an IPv4 or IPv6 network",
        "write a CIDR such as 192.0.2.0/24, or 0.0.0.0/0 and ::/0 for all addresses; use `host` for a name",
    ),
    "egress to what is no name": (
        "", "  egress: {allow: [{host: 'https://example.com'}]}\n", 9, "spec.egress.allow[0].host",
        "'https://example.com' is not a valid external host name", NAME,
    ),
    "egress to a service": (
        "", "  egress: {allow: [{host: web.shop.svc.cloudless}]}\n", 9, "spec.egress.allow[0].host",
        "'web.shop.svc.cloudless' is not a valid external host name", NAME,
    ),
    "egress to a name and a network": (
        "", "  egress: {allow: [{host: example.com, cidr: 192.0.2.1}]}\n", 9, "spec.egress.allow[0].host",
        "a rule has a cidr or a host, not both", "split it into two rules",
    ),
    "egress to an address with a mask": (
        "", "  egress: {allow: [{cidr: 192.0.2.1/24}]}\n", 9, "spec.egress.allow[0].cidr",
        "'192.0.2.1/24' is not an IPv4 or IPv6 network", "write 192.0.2.0/24, or 192.0.2.1 for only this address",
    ),
    "egress to a port that cannot be": (
        "", "  egress: {allow: [{cidr: 192.0.2.1, ports: [443, 70000]}]}\n", 9, "spec.egress.allow[0].ports[1]",
        "70000 is out of range", "use a number from 1 to 65535",
    ),
    "egress with a protocol of no port": (
        "", "  egress: {allow: [{cidr: 192.0.2.1, protocol: UDP}]}\n", 9, "spec.egress.allow[0].protocol",
        "a protocol requires ports", "remove it, or add ports",
    ),
    "egress to too many ports": (
        "", f"  egress: {{allow: [{{cidr: 192.0.2.1, ports: {[*range(1, 17)]}}}]}}\n", 9, "spec.egress.allow[0].ports",
        "16 ports are too many", "use at most 15",
    ),
    "egress to too many networks": (
        "", f"  egress: {{allow: [{', '.join(['{cidr: 192.0.2.1}'] * 33)}]}}\n", 9, "spec.egress.allow",
        "33 rules are too many", "use at most 32",
    ),
    "egress from the host's network": (
        "", "  securityContext: {hostNetwork: true}\n  egress: {}\n", 10, "spec.egress",
        "egress rules do not apply with hostNetwork", "remove one of the two",
    ),
    "egress of a process": (
        "      image: nginx:1.27", "      process: [x]\n  egress: {}\n", 9, "spec.egress",
        "egress rules apply only to containers with an image", "remove it, or use an image",
    ),
    "volume without a kind": (
        "", "  volumes: [{name: data}]\n", 9, "spec.volumes[0]", "a volume needs a kind",
        "write one of ephemeral, persistent, config, configMap, secret, projected, hostPath, as in ephemeral: {}",
    ),
    "volume of two kinds": (
        "", "  volumes: [{name: data, ephemeral: {}, secret: {name: a}}]\n", 9, "spec.volumes[0]",
        "a volume has one kind, not ephemeral and secret",
        "write one of ephemeral, persistent, config, configMap, secret, projected, hostPath, as in ephemeral: {}",
    ),
    "volume of no files": (
        "", "  volumes: [{name: data, config: {}}]\n", 9, "spec.volumes[0].config.files", "there are no files",
        "write `name: text` lines under it",
    ),
    "volume with a path for a file": (
        "", "  volumes: [{name: data, config: {files: {../x: a}}}]\n", 9, "spec.volumes[0].config.files.../x",
        "'../x' is not a valid file name", "use letters, digits, -, _ and .",
    ),
    "volume of a secret without a name": (
        "", "  volumes: [{name: data, secret: {}}]\n", 9, "spec.volumes[0].secret.name", "a name is required",
        "name a secret of the workload's namespace",
    ),
    "volume that is too small": (
        "", "  volumes: [{name: data, ephemeral: {sizeLimit: 10}}]\n", 9, "spec.volumes[0].ephemeral.sizeLimit",
        "a size limit of 10 bytes is too low", "use at least 1Mi",
    ),
    "volumes of one name": (
        "", "  volumes: [{name: data, ephemeral: {}}, {name: data, ephemeral: {}}]\n", 9, "spec.volumes[1].name",
        "the name 'data' is already used by spec.volumes[0]", "rename one",
    ),
    "mount of no volume": (
        "", "      volumeMounts: [{name: data, mountPath: /data}]\n", 9, "spec.containers[0].volumeMounts[0].name",
        "the workload has no volume 'data'", "it has none; see spec.volumes",
    ),
    "mount over the kernel's files": (
        "", "      volumeMounts: [{name: a, mountPath: /proc/sys}]\n  volumes: [{name: a, ephemeral: {}}]\n", 9,
        "spec.containers[0].volumeMounts[0].mountPath", "'/proc/sys' is reserved for the kernel",
        "write a directory in the container, such as /data",
    ),
    "mount outside": (
        "", "      volumeMounts: [{name: a, mountPath: /data/../etc}]\n  volumes: [{name: a, ephemeral: {}}]\n", 9,
        "spec.containers[0].volumeMounts[0].mountPath", "'/data/../etc' is not normalized",
        "write a directory in the container, such as /data",
    ),
    "mount into a module": (
        "      image: nginx:1.27",
        "      module: x:1\n      volumeMounts: [{name: a, mountPath: /a}]\n  volumes: [{name: a, ephemeral: {}}]\n",
        9, "spec.containers[0].volumeMounts[0]", "a module can mount only secret volumes",
        "leave it out, or use only an image",
    ),
    # The header.
    "kind of a later version": (
        "kind: Workload", "kind: CronJob", 2, "kind", "the kind CronJob is not supported by this version",
        "it reads kind Workload, Policy, Quota, Secret, Service, ConfigMap, Volume, VolumeSnapshot, SnapshotSchedule, "
        "NetworkPolicy, DisruptionBudget, ServiceAccount, Autoscaler, Bucket, Workflow, Ingress, ProxyConfig, "
        "HostGrant, App, Node "
        "and Namespace",
    ),
    "kind of Kubernetes": (
        "kind: Workload", "kind: Deployment", 2, "kind", "the kind Deployment is not supported by this version",
        "it reads kind Workload, Policy, Quota, Secret, Service, ConfigMap, Volume, VolumeSnapshot, SnapshotSchedule, "
        "NetworkPolicy, DisruptionBudget, ServiceAccount, Autoscaler, Bucket, Workflow, Ingress, ProxyConfig, "
        "HostGrant, App, Node "
        "and Namespace",
    ),
    "unknown kind": (
        "kind: Workload", "kind: Workloads", 2, "kind", "unknown kind 'Workloads'", "did you mean 'Workload'?",
    ),
    "kind missing": (
        "kind: Workload\n", "", 1, "kind", "the kind is missing", "write kind: Workload",
    ),
    "another version": (
        "apiVersion: cloudless.dev/v1", "apiVersion: v1", 1, "apiVersion", "unknown apiVersion 'v1'",
        "write cloudless.dev/v1",
    ),
    "version missing": (
        "apiVersion: cloudless.dev/v1\n", "", 1, "apiVersion", "the apiVersion is missing",
        "write apiVersion: cloudless.dev/v1",
    ),
    # The text itself.
    "the same key twice": (
        "", "  replicas: 3\n", 9, "", "the key 'replicas' is already set in line 5", "remove one of the two",
    ),
    "tabs": (
        "  replicas: 2", "\treplicas: 2", 5, "",
        "this is not YAML: found character that cannot start any token while scanning for the next token",
        "indent with spaces, not tabs, and quote text that starts with a special character",
    ),
    "a tag": (
        "  replicas: 2", "  replicas: !!python/name:os.system 2", 5, "",
        "the tag 'tag:yaml.org,2002:python/name:os.system' is not supported", "remove it",
    ),
}  # fmt: skip


@pytest.mark.parametrize(("old", "new", "line", "path", "message", "remedy"), CASES.values(), ids=CASES.keys())
def test_each_mistake_is_one_problem(old: str, new: str, line: int, path: str, message: str, remedy: str) -> None:
    assert old == "" or FRAME.count(old) == 1
    text = FRAME.replace(old, new) if old else FRAME + new
    where = f"web.yaml:{line}: {path}: " if path else f"web.yaml:{line}: "
    assert problems(text) == [f"{where}{message}; {remedy}"]


def test_every_problem_of_every_document_is_reported() -> None:
    good = FRAME
    bad = (
        FRAME.replace("replicas: 2", "replicas: -2").replace("image: nginx:1.27", "image: UPPER").replace("web}", "b}")
    )
    parsed = read(f"{good}---\n{bad}---\n{FRAME.replace('Workload', 'CronJob')}")
    assert [(p.line, p.path) for p in parsed.problems] == [
        (14, "spec.replicas"),
        (17, "spec.containers[0].image"),
        (20, "kind"),
    ]


def test_columns_count_from_one() -> None:
    [problem] = read(FRAME.replace("{name: web}", "{name: web, labels: {a: 1}}")).problems
    assert (problem.line, problem.column) == (3, 32)


def test_a_workload_defined_twice_names_the_first_place() -> None:
    parsed = parse([Source("a.yaml", FRAME), Source("b.yaml", FRAME + "---\n" + FRAME.replace("web}", "api}"))])
    assert [str(problem) for problem in parsed.problems] == [
        "b.yaml:1: metadata.name: workload/web is already defined in a.yaml:1; rename one of the two"
    ]


def test_one_name_in_two_namespaces_is_fine() -> None:
    other = FRAME.replace("{name: web}", "{name: web, namespace: other}")
    parsed = read(FRAME + "---\n" + other)
    assert parsed.problems == ()
    assert [manifest.metadata.namespace for manifest in parsed.manifests] == ["default", "other"]


def test_the_namespace_of_the_caller_is_the_default() -> None:
    [manifest] = parse([Source("a", FRAME)], namespace="prod").manifests
    assert manifest.metadata.namespace == "prod"


@pytest.mark.parametrize("text", ["", "---\n", "# nothing\n", "---\n---\n", "null\n"])
def test_empty_documents_are_skipped(text: str) -> None:
    assert read(text) == Parsed((), ())


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (b"a: 1\n\xff", "web.yaml:2: the file is not UTF-8 text; save it as UTF-8"),
        (b"a: \x01", "web.yaml:1: this is not YAML: control characters are not allowed; remove the character"),
        (b"- a", "web.yaml:1: expected a manifest, got a list; write apiVersion, kind, metadata and spec"),
        (b"[" * 100_000, "web.yaml:1: values are nested deeper than 64 levels; flatten them"),
        (b"a: &x [*x]", "web.yaml:1: the alias *x has no anchor before it; define it first"),
        (b"a" * (17 * 2**20), "web.yaml: the file is larger than 16 MiB; split it into several files"),
    ],
)
def test_non_manifest_text_is_refused(data: bytes, expected: str) -> None:
    assert [str(problem) for problem in read(data).problems] == [expected]


def test_aliases_expand_under_a_budget() -> None:
    lines = ["a: &a [x, x, x, x, x, x, x, x, x, x]"]
    for previous, name in zip("abcdefgh", "bcdefghi", strict=True):
        lines.append(f"{name}: &{name} [{', '.join([f'*{previous}'] * 10)}]")
    [problem] = read("\n".join(lines)).problems
    assert problem.message == "the file expands to more than 500000 values"


def test_anchors_and_merge_keys_are_understood() -> None:
    text = textwrap.dedent("""\
        apiVersion: cloudless.dev/v1
        kind: Workload
        metadata: {name: web}
        spec:
          containers:
            - &base {name: a, image: nginx, env: [{name: A, value: x}]}
            - {<<: *base, name: b}
        """)
    parsed = read(text)
    assert parsed.problems == ()
    first, second = parsed.manifests[0].spec.containers
    assert (second.name, second.image, second.env) == ("b", first.image, first.env)


def test_text_stays_text() -> None:
    text = FRAME + "      args: [yes, no, on, 1:30, 2024-01-01, 0755, ~x, .5.1]\n"
    [manifest] = read(text).manifests
    assert manifest.spec.containers[0].args == ("yes", "no", "on", "1:30", "2024-01-01", "0755", "~x", ".5.1")


def test_json_with_tabs_escapes_and_surrogate_pairs() -> None:
    text = (
        '{\n\t"apiVersion": "cloudless.dev\\/v1", "kind": "Workload",\n\t"metadata": {"name": "web"},\n'
        '\t"spec": {"containers": [{"name": "web", "image": "nginx", "args": ["\\ud83d\\ude00", "\\\\ud83d"]}]}\n}'
    )
    parsed = read(text, "web.json")
    assert parsed.problems == ()
    assert parsed.manifests[0].spec.containers[0].args == ("\U0001f600", "\\ud83d")


def test_snake_case_is_understood() -> None:
    text = FRAME.replace("apiVersion", "api_version") + (
        "      working_dir: /srv\n"
        "      readiness_probe: {tcp: {port: 80}, initial_delay: 5s}\n"
        "  rollout: {min_ready_seconds: 5}\n"
    )
    parsed = read(text)
    assert parsed.problems == ()
    [manifest] = parsed.manifests
    assert manifest.spec.containers[0].working_dir == "/srv"
    assert manifest.spec.containers[0].readiness_probe.initial_delay_ms == 5000  # type: ignore[union-attr]
    assert manifest.spec.rollout.min_ready_ms == 5000


def test_omitted_fields_get_their_defaults() -> None:
    [manifest] = read(FRAME.replace("  replicas: 2\n", "")).manifests
    assert (manifest.spec.replicas, manifest.spec.priority) == (1, 50)
    [manifest] = read(FRAME.replace("replicas: 2", "replicas: 0\n  priority: 0")).manifests
    assert (manifest.spec.replicas, manifest.spec.priority) == (0, 0)


def test_read_only_fields_from_get_are_ignored() -> None:
    text = FRAME.replace("{name: web}", "{name: web, generation: 3, createdAt: '2026-01-01T00:00:00Z'}")
    assert problems(text + "status: {phase: Available}\n") == []


def test_characters_that_only_json_allows_unescaped_are_kept() -> None:
    odd = "a\u0085b\u2028c\x7f\ufeff"
    text = (
        '{"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": "web"}, "spec": {"containers": ['
    )
    parsed = read(text + '{"name": "web", "image": "nginx", "args": ["' + odd + '"]}]}}')
    assert parsed.problems == ()
    assert parsed.manifests[0].spec.containers[0].args == (odd,)
