#!/bin/sh
# Installs the arm64 bundle with the installer, and runs a container, a bucket and the overlay. Runs in the arm64 guest
# of `make test-hosts`, which has no Python but the bundle's.
set -eu
export PATH=/usr/local/bin:/usr/sbin:/usr/bin
python=/opt/cloudless/current/bin/python
cd /tmp

step() { echo "$(cut -d . -f 1 /proc/uptime) s: $*"; }
ctl() { cloudlessctl --request-timeout 5m "$@"; }
token() { ctl token create --node "$@" -o json | sed -n 's/.*"jwt": *"\([^"]*\)".*/\1/p'; }
eventually() { for _ in $(seq 20); do "$@" && return; sleep 10; done; return 1; }
has_feature() { # NODE FEATURE
  ctl get node "$1" -o json | tr -d ' \n' | grep -qF "\"name\":\"$2\",\"available\":true"
}
serve() { # NODE: a replica there
  ctl apply --wait --timeout 10m -f - <<END
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: $1}
spec:
  containers: [{name: main, image: "cloudless.local/web:arm64"}]
  placement: {nodeSelector: {side: $1}}
END
}

step "a link to the second node, which is a network namespace"
[ "$(uname -m)" = aarch64 ]
if command -v python3 || command -v gcc; then exit 1; fi
ip netns add two
ip link add eth0 type veth peer name eth0 netns two
ip addr add 192.0.2.1/24 dev eth0
ip link set eth0 up
ip route add default via 192.0.2.2
printf '%s\n' 'link set lo up' 'addr add 192.0.2.2/24 dev eth0' 'link set eth0 up' 'route add default via 192.0.2.1' |
  ip -n two -batch -

step "the installer: coordinator"
mkdir /etc/cloudless
# A stall of the emulated CPU must not count as a node failure.
echo 'session: {heartbeat_interval: 10s, silence_misses_min: 12}' >/etc/cloudless/coordinator.yaml
/release/install --role coordinator --advertise 192.0.2.1
cloudlessctl config import /var/lib/cloudless/coordinator/admin.yaml

step "the installer: agent"
token one --label side=one --label storage.cloudless.io/gateway=true >one.token
/release/install --role agent --name one --join-token-file one.token
eventually has_feature one containerd.network

step "a container"
head -c 3000000 /dev/urandom >sent
$python -c 'from pathlib import Path; from cloudless.dev.image import build_web_image
build_web_image(Path("web.tar"), "cloudless.local/web:arm64", www={"sent": Path("sent").read_bytes()})'
ctl image import web.tar
serve one
ctl exec workload/one -- sh -c 'uname -m; grep Seccomp: /proc/1/status; cat /proc/1/attr/apparmor/current' >seen
printf 'aarch64\nSeccomp:\t2\ncloudless-default (enforce)\n' | diff - seen

step "a bucket"
ctl bucket create files
ctl bucket cp sent s3://files/sent
ctl bucket cp s3://files/sent received
cmp sent received

step "the overlay"
token two --label side=two >two.token
systemd-run -q --unit second-agent nsenter --net=/run/netns/two /opt/cloudless/current/bin/cloudless-agent \
  --data-dir /var/lib/two --node-name two --join-token-file /tmp/two.token --runtime-names containerd \
  --runtime-containerd-namespace two --runtime-cgroup-prefix two
eventually has_feature two overlay.fast-path
eventually has_feature one overlay.fast-path
eventually ctl image import web.tar # the emulated node may open its channel too late
serve two
address=$(ctl get replicas -o wide | awk '$2 == "one"' | grep -oE '10(\.[0-9]+){3}')
ctl exec workload/two -- wget -q -O - "http://$address:8080/sent" >fetched
cmp sent fetched
step "passed"
