#!/bin/bash
# Runs a Kubernetes control plane and three nodes in private namespaces, until stdin is closed. Requires root.
#
#   kubernetes.sh DIRECTORY       DIRECTORY has the images to load as *.tar, and receives the state and the logs
#
# All pods share one bridge, so there is no kube-proxy, and cluster IPs carry no traffic. dnsmasq stands in for the
# cluster's DNS, and serves DIRECTORY/dns/hosts. Resource limits are not enforced.
set -euo pipefail
directory=$1 stage=${2:-host} number=${3:-}
cd "$directory"
gateway=10.88.0.1
# Each node has a user namespace whose root is this user of the host, so that a kubelet cannot change the host.
node_root=100000

wait_for() { until "$@" >/dev/null 2>&1; do sleep 0.2; done; }

# Gives the cluster its own cgroup, and removes that after the end of the PID namespace has killed every process.
host() {
  mkdir cgroup
  mount -t cgroup2 cgroup2 cgroup
  mkdir "cgroup/${directory##*/}"
  unshare --net --mount --pid --ipc --uts --fork --kill-child --mount-proc "$0" "$directory" network || true
  find "cgroup/${directory##*/}" -depth -type d -exec rmdir {} +
}

network() {
  mount -t tmpfs tmpfs /run
  ip link set lo up
  ip link add lan up type bridge
  ip address add $gateway/24 dev lan
  mkdir dns
  dnsmasq --keep-in-foreground --conf-file=/dev/null --no-resolv --no-hosts --local=/local/ --hostsdir="$PWD/dns" &
  control_plane
  for number in 1 2 3; do start_node; done
  echo "started"
  exec catatonit -- cat
}

control_plane() {
  openssl genrsa -out accounts.key 2048
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >tokens.csv
  cat >kubeconfig <<END
clusters: [{ name: test, cluster: { server: "https://$gateway:6443", certificate-authority: certs/apiserver.crt } }]
users: [{ name: admin, user: { token: "$token" } }]
contexts: [{ name: test, context: { cluster: test, user: admin } }]
current-context: test
END
  etcd --data-dir etcd --unsafe-no-fsync &>etcd.log &
  kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certs --advertise-address $gateway \
    --token-auth-file tokens.csv --authorization-mode RBAC --service-cluster-ip-range 10.96.0.0/24 \
    --service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
    --service-account-issuer https://kubernetes.default.svc --kubelet-preferred-address-types InternalIP &>api.log &
  wait_for env HOME="$PWD" kubectl --kubeconfig kubeconfig get --raw /readyz
  kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 \
    --root-ca-file certs/apiserver.crt &>controllers.log &
  kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0 &>scheduler.log &
}

start_node() {
  local cgroup=cgroup/${directory##*/}/node$number
  mkdir -p "node$number"/{srv,var/lib,var/log} "$cgroup"
  chown -R $node_root:$node_root "node$number" "$cgroup"
  unshare --user --net sleep infinity &
  local holder=$!
  wait_for grep -qx sleep /proc/$holder/comm
  for map in uid_map gid_map; do echo "0 $node_root 65536" >/proc/$holder/$map; done
  ip link add "node$number" up master lan type veth peer name eth0 netns $holder
  (
    echo $BASHPID >"$cgroup/cgroup.procs"
    # The node's root may be unable to read the checkout, so it gets this script on stdin.
    exec nsenter --target $holder --user --net unshare --mount --pid --cgroup --ipc --uts --fork --mount-proc \
      bash -s "$directory" node "$number" <"$0"
  ) &>"node$number.log" &
}

node() {
  cd "node$number"
  hostname "node$number"
  ip link set lo up
  ip link add pods up type bridge
  ip link set eth0 up master pods
  ip address add "10.88.0.2$number/24" dev pods
  mount -t sysfs -o ro sysfs /sys
  mount -t cgroup2 cgroup2 /sys/fs/cgroup
  mount --bind -o ro /proc/sys /proc/sys
  mount -t tmpfs tmpfs /run
  openssl rand -hex 16 >machine-id
  mount --bind machine-id /etc/machine-id
  for each in srv var/lib var/log; do mount --bind $each /$each; done
  mount --make-rshared /
  mkdir /sys/fs/cgroup/init
  echo $$ >/sys/fs/cgroup/init/cgroup.procs
  cat >pods.conflist <<END
{ "cniVersion": "1.0.0", "name": "pods", "plugins": [{ "type": "bridge", "bridge": "pods", "ipam": { "type": "host-local",
  "ranges": [[{ "subnet": "10.88.0.0/24", "rangeStart": "10.88.0.$((number * 60))", "rangeEnd": "10.88.0.$((number * 60 + 59))" }]] } }] }
END
  cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:latest"
disable_cgroup = true
disable_apparmor = true
disable_hugetlb_controller = true
restrict_oom_score_adj = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$PWD" }
END
  cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
featureGates: { KubeletInUserNamespace: true }
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
makeIPTablesUtilChains: false
localStorageCapacityIsolation: false
imageGCHighThresholdPercent: 100
evictionHard: { memory.available: "0%" }
oomScoreAdj: 0
volumePluginDir: /var/lib/volume-plugins
resolvConf: ""
clusterDomain: cluster.local
clusterDNS: [$gateway]
syncFrequency: 5s
END
  containerd --config containerd.toml &
  wait_for ctr version
  for image in ../*.tar; do ctr --namespace k8s.io images import "$image"; done
  kubelet --config kubelet.yaml --kubeconfig ../kubeconfig --node-ip "10.88.0.2$number" &
  exec catatonit -P
}

"$stage"
