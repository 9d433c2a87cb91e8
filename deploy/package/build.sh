#!/usr/bin/env bash
# Builds an archive for each platform, plus a .deb and an .rpm for Linux. The builds are reproducible.
# Usage: build.sh DIRECTORY OS/ARCH…
set -euo pipefail
cd "$(dirname "$0")/../.."
out=$(realpath -m "$1")
shift

NFPM=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.48.0

: "${VERSION:=$(deploy/package/version.sh)}"
# The files of a source archive have the time of its commit.
SOURCE_DATE_EPOCH=$(if [ -e .git ]; then git log -1 --format=%ct; else date -r go.mod +%s; fi)
# Package versions must start with a digit. v1.3.0-rc.1 becomes 1.3.0~rc.1, which sorts before 1.3.0.
PACKAGE_VERSION=$(sed 's/^v//; s/-/~/g' <<<"$VERSION")
export VERSION SOURCE_DATE_EPOCH PACKAGE_VERSION LC_ALL=C TZ=UTC
umask 022

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
rm -rf "$out"
mkdir -p "$out"

common=$work/common
make --no-print-directory install SUDO_USER= DESTDIR="$common" PREFIX=/usr >/dev/null
doc=$common/usr/share/doc/klatch
mkdir -p "$doc"
cp -R README.md CHANGELOG.md SECURITY.md docs "$doc"
rm -r "$doc"/docs/{site,*.go} # what builds and tests the manual
cp LICENSE "$doc/copyright"
chmod -R u=rwX,go=rX "$common" # regardless of the modes in the working tree

host=$(go env GOHOSTOS)/$(go env GOHOSTARCH)
for platform in "$@"; do
	os=${platform%/*} arch=${platform#*/}
	name=klatch-$PACKAGE_VERSION-$os-$arch
	ROOT=$work/$name
	cp -r "$common" "$ROOT"
	GOOS=$os GOARCH=$arch deploy/package/licenses.sh ./cmd/klatch >"$ROOT/usr/share/doc/klatch/libraries"
	[ "$platform" = "$host" ] || GOOS=$os GOARCH=$arch make --no-print-directory build BINARY="$ROOT/usr/bin/klatch" >/dev/null
	find "$ROOT" -exec touch -hd "@$SOURCE_DATE_EPOCH" {} +
	if [ "$os" = linux ]; then
		export ROOT ARCH=$arch
		for format in deb rpm; do
			go run "$NFPM" package --config deploy/package/nfpm.yaml --packager $format --target "$out/$name.$format" >/dev/null
		done
	fi
	# The archive can be unpacked under any prefix, such as /usr/local.
	install -m 644 deploy/package/klatch.yaml "$ROOT/usr/share/doc/klatch"
	sed -i 's|/usr/bin/klatch|/usr/local/bin/klatch|' "$ROOT/usr/lib/systemd/system/klatch.service"
	[ "$os" = linux ] || rm -r "$ROOT/usr/lib"
	tar -c --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner --transform "s|^usr|$name|" -C "$ROOT" usr |
		gzip -n >"$out/$name.tar.gz"
	rm -r "$ROOT"
done
