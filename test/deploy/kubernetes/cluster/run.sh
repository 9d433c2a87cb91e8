#!/usr/bin/env bash
# Runs a command with a private Kubernetes cluster of one host, which needs root. The cluster and the command share
# namespaces without a route to any other network. The cluster's processes and interfaces end with the namespaces, and
# this script removes its volumes and control groups.
#
# Usage: run.sh COMMAND…
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
bin=${here%/test/deploy/kubernetes/cluster}/bin

not_tested() {
	echo "NOT TESTED: Kubernetes; $1"
	[ "${CI:-}" != true ] || exit 1
	exit 0
}

namespaces=(--net --mount --ipc --uts --cgroup --pid --mount-proc --fork --kill-child)
if [ -e /sys/fs/cgroup/cgroup.controllers ] || ! unshare "${namespaces[@]}" true 2>/dev/null; then
	not_tested "the private cluster needs root on Linux with cgroup v1; docs/contributing/testing.md says how to use your own"
fi
PATH=$bin/kubernetes/bin:$bin/docker/usr/bin:$bin/docker/usr/sbin:$bin/docker/bin:$PATH
for program in kube-apiserver kubelet kubectl helm etcd coredns containerd runc /usr/lib/cni/bridge \
	busybox conntrack ip iptables jq node openssl; do
	command -v "$program" >/dev/null || not_tested "$program is not installed; run make tools KUBERNETES=1"
done

cgroup=klatch-test-$$-$RANDOM
volumes=$(mktemp -d)

cleanup() {
	trap '' INT TERM
	# After a signal, the namespaces still exist. The kernel takes a moment to kill their processes.
	jobs -pr | xargs -r kill -KILL
	for _ in {1..50}; do
		find /sys/fs/cgroup -type d -path "*/$cgroup*" -delete 2>/dev/null && break
		sleep 0.2
	done
	rm -rf --one-file-system "$volumes"
}
trap cleanup EXIT

unshare "${namespaces[@]}" "$here/private.sh" "$cgroup" "$volumes" "$@" <&0 &
wait $!
