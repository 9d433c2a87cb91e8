#!/usr/bin/env bash
# Runs a command with a Docker engine. If none is running, it starts the one that make tools has unpacked, which needs
# root. That engine and the command share private namespaces without a route to any other network. The engine's
# processes, files and interfaces end with the namespaces, and this script removes its control groups.
#
# Usage: run.sh COMMAND…
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
repository=${here%/test/deploy/engine}

not_tested() {
	echo "NOT TESTED: docker compose up; $1"
	[ "${CI:-}" != true ] || exit 1
	exit 0
}

if docker info >/dev/null 2>&1; then
	docker compose version >/dev/null 2>&1 || not_tested "Docker lacks the Compose plugin"
	exec "$@"
fi

namespaces=(--net --mount --ipc --cgroup --pid --mount-proc --fork --kill-child)
unshare "${namespaces[@]}" true 2>/dev/null || not_tested "start a Docker engine, or run this as root on Linux"
PATH=$repository/bin/docker/usr/bin:$repository/bin/docker/usr/sbin:$repository/bin/docker/bin:$PATH
for program in docker dockerd docker-compose containerd runc ip iptables jq busybox haproxy prometheus mvn npm; do
	command -v "$program" >/dev/null || not_tested "$program is not installed; run make tools"
done
[ -d "$repository/bin/shops" ] || not_tested "the shops' libraries are not downloaded; run make tools"
go mod download -C "$repository" # the Dockerfile does this too, but will have no network

cgroup=klatch-test-$$-$RANDOM

cleanup() {
	trap '' INT TERM
	# After a signal, the namespaces still exist. The kernel takes a moment to kill their processes.
	jobs -pr | xargs -r kill -KILL
	for _ in {1..50}; do
		find /sys/fs/cgroup -type d -path "*/$cgroup*" -delete 2>/dev/null && break
		sleep 0.2
	done
}
trap cleanup EXIT

# With cgroup v2, a group that has processes, such as the caller's, cannot pass its controllers on. The engine gets a
# group without controllers, so that it ignores the containers' memory limits instead of failing to set them.
leave_v2_controllers() {
	[ -e /sys/fs/cgroup/cgroup.controllers ] || return 0
	local group
	group=/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)/$cgroup/engine
	mkdir -p "$group"
	echo "$BASHPID" >"$group/cgroup.procs"
}

(
	leave_v2_controllers
	exec unshare "${namespaces[@]}" "$here/private.sh" "$cgroup" "$@"
) &
wait $!
