#!/usr/bin/env bash
# Gives the private cluster, which can neither build nor pull images, stand-ins made of this machine's programs. They
# have the names, users and commands of the images in docs/operations/kubernetes.md.
#
# Usage: images.sh DIRECTORY
set -euo pipefail
[ "$PPID" = 1 ] || { echo "This script replaces images, so only private.sh may start it." >&2; exit 1; }
cd "$(dirname "$0")/../../../.."
umask 022
work=$1
root=$work/root # the file system of the next image

add_shell() {
	install -D "$(command -v busybox)" "$root/bin/busybox"
	chroot "$root" /bin/busybox --install -s /bin
	install -d -m 1777 "$root/tmp"
}

# add_programs adds files at their own paths, with their shared libraries.
add_programs() { # PATH…
	cp -L --parents -t "$root" "$@"
	ldd "$@" | sed -n 's|^\t[^/]*\(/[^ ]*\).*|\1|p' | sort -u | xargs cp -L --parents -t "$root"
	install -D -m 644 -t "$root/etc" /etc/ld.so.cache # a library may be outside the default directories
}

# import_image turns the file system into an image. CONFIG is a jq object with the fields of an OCI image's "config".
import_image() { # NAME CONFIG
	local digest
	digest=$(tar -c -C "$root" . | tee "$work/layer.tar" | openssl sha256 -r | cut -d ' ' -f 1)
	jq -n --arg architecture "$(go env GOHOSTARCH)" --arg layer "sha256:$digest" --argjson config "$(jq -n "$2")" \
		'{os: "linux", $architecture, $config, rootfs: {type: "layers", diff_ids: [$layer]}}' >"$work/config.json"
	jq -n --arg name "$1" '[{Config: "config.json", RepoTags: [$name], Layers: ["layer.tar"]}]' >"$work/manifest.json"
	tar -c -C "$work" layer.tar config.json manifest.json | ctr --namespace k8s.io images import - >/dev/null
	rm -r "$work"
}

add_shell
import_image pause:local '{User: "65535:65535", Entrypoint: ["/bin/sleep", "1000000"]}'

install -D bin/klatch "$root/klatch"
install -d -o 65532 -g 65532 "$root/var/lib/klatch" "$root/run/secrets"
import_image "$REGISTRY/klatch:1.0" '{User: "65532:65532", WorkingDir: "/var/lib/klatch", Entrypoint: ["/klatch"]}'

install -D bin/go-shop/shop "$root/shop"
import_image "$REGISTRY/go-shop:1.0" '{User: "65532:65532", Entrypoint: ["/shop"]}'

node=$(node --print process.execPath)
add_shell
add_programs "$node"
ln -s "$node" "$root/bin/node"
cp -rL --no-preserve=mode examples/express examples/drain.sh "$root"
# npm does not notice changes within a version.
cp -r --no-preserve=mode clients/node/lib "$root/express/node_modules/connect-klatch"
import_image "$REGISTRY/shop:1.0" '{User: "65532:65532", WorkingDir: "/express",
	Env: ["PATH=/bin", "NODE_ENV=production", "HOST=0.0.0.0", "PORT=8080"], Cmd: ["sh", "/drain.sh", "node", "shop.js"]}'

add_shell
add_programs /usr/lib/postgresql/15/{bin/{initdb,postgres},lib/{dict_snowball,plpgsql}.so}
cp -r --parents /usr/share/postgresql/15 /usr/share/zoneinfo "$root"
install -D -m 644 /dev/stdin "$root/etc/passwd" <<<'postgres:x:999:999::/tmp:/bin/sh'
import_image postgres:15 '{Env: ["PATH=/bin:/usr/lib/postgresql/15/bin"]}'
