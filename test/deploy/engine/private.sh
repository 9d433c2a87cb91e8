#!/usr/bin/env bash
# Starts a Docker engine with stand-in images, and runs a command. It is the first process in run.sh's namespaces.
#
# Usage: private.sh CGROUP COMMAND…
set -euo pipefail
[ $$ = 1 ] || { echo "This script replaces mounts, so only run.sh may start it." >&2; exit 1; }
here=$(dirname "$0")
cgroup=$1
shift
# The engine's data is in memory. On a disk, each container that exits would sync the file system and stall the others.
work=/run/engine

# hide_host_files keeps the engine from reading or changing the files of an installed Docker.
hide_host_files() {
	mount -t tmpfs none /run
	mkdir /run/etc /run/etc-work
	mount -t overlay none -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/etc-work /etc
	rm -rf /etc/docker /etc/resolv.conf
	echo "nameserver 127.0.0.1" >/etc/resolv.conf
}

# mount_cgroups mounts the control groups again. In a cgroup namespace, their roots are then the groups of the caller,
# whose limits thus apply to all containers.
mount_cgroups() {
	if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
		umount --recursive /sys/fs/cgroup
		mount -t cgroup2 none /sys/fs/cgroup
		return
	fi
	umount --recursive /sys/fs/cgroup
	mount -t tmpfs none /sys/fs/cgroup
	local controllers
	while IFS=: read -r _ controllers _; do
		[[ -n $controllers && $controllers != name=* ]] || continue
		mkdir "/sys/fs/cgroup/$controllers"
		mount -t cgroup -o "$controllers" none "/sys/fs/cgroup/$controllers"
	done </proc/self/cgroup
	# By default, all containers together would get the CPU share of one process, and starve on a busy machine.
	# The engine joins their group, because it must start their health checks in time.
	local cpu
	cpu=$(findmnt --noheadings --first-only --types cgroup --options cpu --output TARGET)
	mkdir "$cpu/$cgroup"
	echo $((4 * 1024)) >"$cpu/$cgroup/cpu.shares"
	echo $$ >"$cpu/$cgroup/cgroup.procs"
}

configure_client() {
	unset "${!DOCKER_@}" {http,https}_proxy {HTTP,HTTPS}_PROXY
	export DOCKER_CONFIG=$work/client
	export DOCKER_API_VERSION=1.41 # Compose does not negotiate a version as old as that of Debian 12's engine
	export DOCKER_BUILDKIT=0       # Debian 12 has no buildx
	mkdir -p "$DOCKER_CONFIG/cli-plugins"
	ln -s "$(command -v docker-compose)" "$DOCKER_CONFIG/cli-plugins"
}

start_engine() {
	# By default, containerd would create /opt/containerd.
	printf 'version = 2\ndisabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.grpc.v1.cri"]\n' \
		>"$work/containerd.toml"
	containerd --config "$work/containerd.toml" --root "$work/containerd" >>"$work/log" 2>&1 &
	dockerd --containerd /run/containerd/containerd.sock --data-root "$work/docker" --cgroup-parent "/$cgroup" \
		--add-runtime "host-mounts=$here/runtime.sh" --default-runtime host-mounts >>"$work/log" 2>&1 &
	until docker version >/dev/null 2>&1; do
		if ! kill -0 $! 2>/dev/null || [ $SECONDS -gt 60 ]; then
			echo "The Docker engine did not start:" >&2
			tail -n 20 "$work/log" >&2
			exit 1
		fi
		sleep 0.2
	done
}

ip link set lo up
# Chromium aborts its requests when an address appears, as a link-local one would for each new container.
[ ! -d /proc/sys/net/ipv6 ] || echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6
hide_host_files
mount_cgroups
configure_client
start_engine
"$here/images.sh" "$work/images"
docker info --format 'Started a private Docker {{.ServerVersion}} (cgroup v{{.CgroupVersion}}) with stand-in images.'
"$@"
