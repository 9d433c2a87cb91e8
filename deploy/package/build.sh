#!/usr/bin/env bash
# Builds an archive for each platform, plus a .deb and an .rpm for Linux. The builds are reproducible.
# Usage: build.sh DIRECTORY OS/ARCH…
set -euo pipefail
cd "$(dirname "$0")/../.."
out=$(realpath -m "$1")
shift

NFPM=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.48.0

: "${VERSION:=$(git describe --tags --always --dirty)}"
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
# Package versions must start with a digit and increase monotonically. A commit after v1.2.0 becomes 1.2.0+5.gabcdef0.
PACKAGE_VERSION=$(sed -E 's/^v//; s/-([0-9]+)-g/+\1.g/; s/-dirty$/.dirty/' <<<"$VERSION")
[[ $PACKAGE_VERSION =~ ^[0-9]+\. ]] || PACKAGE_VERSION=0.0.0+$(git rev-list --count HEAD).g$PACKAGE_VERSION
export VERSION SOURCE_DATE_EPOCH PACKAGE_VERSION LC_ALL=C TZ=UTC
umask 022

# licenses prints the licenses and notices of Go and of every linked library.
licenses() {
	shopt -s nullglob nocaseglob
	printf 'klatch contains these libraries, unchanged. To get the source of one, run: go mod download NAME@VERSION\n\n==== %s\n\n' "$(go env GOVERSION)"
	cat "$(go env GOROOT)/LICENSE"
	for os in linux darwin; do
		GOOS=$os go list -deps -f '{{with .Module}}{{if .Version}}{{.Path}} {{.Version}} {{.Dir}} {{$.Dir}}{{end}}{{end}}' ./cmd/klatch
	done | awk 'NF { print $1, $2, $3; print $1, $2, $4 }' | sort -u | while read -r module version dir; do
		files=("$dir"/{licen[sc]e,copying}*)
		if [[ $dir = *@"$version" && ${#files[@]} = 0 ]]; then
			printf '\n==== %s %s\n\nThis module has no license file.\n' "$module" "$version"
		fi
		for file in "$dir"/{licen[sc]e,copying,notice,patents}*; do
			if [[ -f $file && $file != *.go ]]; then
				printf '\n==== %s %s: %s\n\n' "$module" "$version" "${file##*/}"
				cat "$file"
			fi
		done
	done
}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
rm -rf "$out"
mkdir -p "$out"

common=$work/common
make --no-print-directory install SUDO_USER= DESTDIR="$common" PREFIX=/usr >/dev/null
doc=$common/usr/share/doc/klatch
mkdir -p "$doc/docs"
cp README.md CHANGELOG.md SECURITY.md "$doc"
cp -R docs/README.md docs/getting-started docs/how-to docs/reference docs/design docs/openapi.yaml "$doc/docs"
cp LICENSE "$doc/copyright"
licenses >"$doc/libraries"
chmod -R u=rwX,go=rX "$common" # regardless of the modes in the working tree

host=$(go env GOHOSTOS)/$(go env GOHOSTARCH)
for platform in "$@"; do
	os=${platform%/*} arch=${platform#*/}
	name=klatch-$PACKAGE_VERSION-$os-$arch
	ROOT=$work/$name
	cp -r "$common" "$ROOT"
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
