#!/usr/bin/env bash
# Starts Kubernetes with stand-in images, and runs a command. It is the first process in run.sh's namespaces.
# The cluster has Services, DNS and a default storage class. It enforces neither NetworkPolicies nor volume sizes.
#
# Usage: private.sh CGROUP VOLUME-DIRECTORY COMMAND…
set -euo pipefail
[ $$ = 1 ] || { echo "This script replaces mounts, so only run.sh may start it." >&2; exit 1; }
here=$(dirname "$0")
cgroup=$1
volumes=$2
shift 2
work=/run/cluster # configuration, images and logs, in memory
host=10.244.0.1
pods=10.244.0.0/24
services=10.96.0.0/24

start() { "$@" >"$work/$1.log" 2>&1 </dev/null & }

await() {
	for _ in {1..240}; do
		"$@" >/dev/null 2>&1 && return
		sleep 1
	done
	echo "Kubernetes did not start: $*" >&2
	tail -n 8 $work/*.log >&2
	exit 1
}

# hide_host_files keeps what the programs write to /run, /etc, /var and /opt in these namespaces.
hide_host_files() {
	local dir
	mount -t tmpfs none /run
	for dir in etc var opt; do
		mkdir -p $work/$dir{,.work}
		mount -t overlay none -o lowerdir=/$dir,upperdir=$work/$dir,workdir=$work/$dir.work /$dir
	done
	rm -f /etc/resolv.conf
	echo "nameserver $host" >/etc/resolv.conf
}

# protect_kernel_settings makes the machine-wide settings read-only. The kubelet insists on some, so it is shown files
# with the values that it wants.
protect_kernel_settings() {
	local dir setting file
	for dir in /proc/sys/{kernel,vm,fs}; do
		mount --bind "$dir" "$dir"
		mount -o remount,bind,ro "$dir"
	done
	for setting in kernel/panic=10 kernel/panic_on_oops=1 vm/overcommit_memory=1 vm/panic_on_oom=0 \
		kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
		file=$(mktemp -p $work)
		echo "${setting#*=}" >"$file"
		mount --bind "$file" "/proc/sys/${setting%=*}"
	done
}

# mount_cgroups mounts the control groups again. In a cgroup namespace, their roots are then the groups of the caller,
# whose limits thus apply to all pods.
mount_cgroups() {
	local controller file cpu=/sys/fs/cgroup/cpu/$cgroup
	umount --recursive /sys/fs/cgroup
	mount -t sysfs -o ro none /sys
	mount -t tmpfs none /sys/fs/cgroup
	for controller in cpu cpuacct cpuset memory devices freezer blkio pids systemd; do
		mkdir /sys/fs/cgroup/$controller
		mount -t cgroup -o "${controller/systemd/none,name=systemd}" none /sys/fs/cgroup/$controller
		mkdir "/sys/fs/cgroup/$controller/$cgroup"
	done
	for file in cpuset.cpus cpuset.mems; do
		cat /sys/fs/cgroup/cpuset/$file >"/sys/fs/cgroup/cpuset/$cgroup/$file"
	done
	# By default, the whole cluster would get the CPU share of one process, and starve on a busy machine.
	echo $((8 * 1024)) >"$cpu/cpu.shares"
	# As one group, the control plane and the command cannot starve the pods, however many processes they start.
	mkdir "$cpu/control"
	echo $$ >"$cpu/control/cgroup.procs"
}

create_network() {
	ip link set lo up
	ip link add pods address 02:00:00:00:00:01 type bridge
	ip address add $host/24 dev pods
	ip link set pods up promisc on
	ip route add $services dev pods
	echo 1 | tee /proc/sys/net/{ipv4/ip_forward,bridge/bridge-nf-call-iptables} >/dev/null
	install -D /dev/stdin $work/cni/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "ipam": {
  "type": "host-local", "dataDir": "$work/addresses", "ranges": [[{"subnet": "$pods"}]],
  "routes": [{"dst": "$services", "gw": "$host"}]}}]}
END
}

# start_api_server also sets KUBECONFIG. The command and all parts of the cluster share its token.
start_api_server() {
	local token etcd=http://127.0.0.1:2379
	token=$(openssl rand -hex 16)
	echo "$token,admin,admin,system:masters" >$work/tokens
	openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=kubernetes -addext "subjectAltName=IP:$host,IP:10.96.0.1" \
		-keyout $work/key -out $work/crt 2>/dev/null
	export KUBECONFIG=$work/kubeconfig KUBECACHEDIR=$work/cache HELM_CACHE_HOME=$work/cache
	install -m 600 /dev/stdin $KUBECONFIG <<END
apiVersion: v1
kind: Config
current-context: private
contexts: [{name: private, context: {cluster: private, user: admin}}]
clusters: [{name: private, cluster: {server: "https://$host:6443", certificate-authority: $work/crt}}]
users: [{name: admin, user: {token: "$token"}}]
END
	start etcd --data-dir $work/etcd --listen-client-urls $etcd --advertise-client-urls $etcd
	start kube-apiserver --etcd-servers $etcd --advertise-address $host --bind-address $host \
		--tls-cert-file $work/crt --tls-private-key-file $work/key --token-auth-file $work/tokens \
		--service-account-key-file $work/crt --service-account-signing-key-file $work/key \
		--service-account-issuer https://kubernetes --authorization-mode RBAC \
		--service-cluster-ip-range $services --kubelet-preferred-address-types InternalIP
}

start_containerd() {
	cat >$work/containerd.toml <<END
version = 2
root = "$work/containerd"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "pause:local"
restrict_oom_score_adj = true
disable_apparmor = true
disable_hugetlb_controller = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "$work/cni"}
END
	start containerd --config $work/containerd.toml
	await ctr version
}

start_controllers() {
	start kube-controller-manager --kubeconfig $KUBECONFIG --leader-elect=false --secure-port 0 \
		--service-account-private-key-file $work/key --root-ca-file $work/crt --flex-volume-plugin-dir $work/plugins
	start kube-scheduler --kubeconfig $KUBECONFIG --leader-elect=false --secure-port 0
}

start_kubelet() {
	cat >$work/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: $host
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$host]
clusterDomain: cluster.local
resolvConf: ""
cgroupRoot: /$cgroup
failCgroupV1: false
failSwapOn: false
enforceNodeAllocatable: []
protectKernelDefaults: true
oomScoreAdj: 1
evictionHard: {memory.available: "0%"}
imageGCHighThresholdPercent: 100
localStorageCapacityIsolation: false
volumePluginDir: $work/plugins
END
	start kubelet --config $work/kubelet.yaml --kubeconfig $KUBECONFIG --node-ip $host \
		--root-dir $work/kubelet --cert-dir $work/kubelet-pki
}

start_services() {
	# The size of the connection table is machine-wide, so kube-proxy must leave it alone.
	start kube-proxy --kubeconfig $KUBECONFIG --cluster-cidr $pods --conntrack-max-per-core 0 --oom-score-adj 1
	cat >$work/Corefile <<END
cluster.local in-addr.arpa {
	bind $host
	kubernetes {
		kubeconfig $KUBECONFIG private
	}
	cache 30
}
. {
	bind $host
	template ANY ANY {
		rcode NXDOMAIN
	}
}
END
	start coredns -conf $work/Corefile
}

# create_volumes creates the default storage class. Each volume is a directory, which only one claim ever uses.
create_volumes() {
	local i
	kubectl create -f - <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: standard, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
allowVolumeExpansion: true
END
	for i in {1..40}; do
		mkdir "$volumes/$i"
		cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$i}
spec:
  storageClassName: standard
  capacity: {storage: 20Gi}
  accessModes: [ReadWriteOnce, ReadWriteMany]
  local: {path: $volumes/$i}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
END
	done | kubectl create --validate=false -f -
}

unset {http,https}_proxy {HTTP,HTTPS}_PROXY "${!HELM_@}"
export REGISTRY=registry.example
hostname host
hide_host_files
protect_kernel_settings
mount_cgroups
mount --make-rshared / # among the pods' namespaces; unshare has already cut the link to the caller's mounts
create_network
start_api_server
start_containerd
"$here/images.sh" $work/images
await kubectl get --raw /readyz
start_controllers
start_kubelet
start_services
create_volumes >/dev/null
await kubectl wait --for condition=Ready node/host --timeout 1s
await kubectl get serviceaccount default
await getent hosts kubernetes.default.svc.cluster.local
echo "Started a private $(kubelet --version) with stand-in images."
"$@"
