#!/usr/bin/env bash
# Builds a release: the archives and packages from build.sh and clients.sh, an SBOM for each platform, and checksums.
# It publishes nothing.
# Usage: release.sh DIRECTORY OS/ARCH…
set -euo pipefail
cd "$(dirname "$0")/../.."
export LC_ALL=C

[ -z "$(git status --porcelain)" ] || { echo "Commit your changes first, so that others can build the same release." >&2; exit 1; }
: "${VERSION:=$(deploy/package/version.sh)}"
export VERSION

# bill prints a CycloneDX SBOM of the modules linked into a binary. For reproducibility, it omits the serial number and
# uses the commit timestamp.
bill() {
	go version -m -json "$1" | jq --arg version "$VERSION" --argjson time "$(git log -1 --format=%ct)" '{
		bomFormat: "CycloneDX", specVersion: "1.6", version: 1,
		metadata: {
			timestamp: ($time | todate),
			component: {type: "application", name: "klatch", version: $version, licenses: [{license: {id: "Apache-2.0"}}]}
		},
		components: [{Path: "stdlib", Version: (.GoVersion | ltrimstr("go"))}, (.Deps[] | .Replace // .)] |
			map({type: "library", name: .Path, version: .Version, purl: "pkg:golang/\(.Path)@\(.Version | @uri)"})
	}'
}

deploy/package/vuln.sh --where-possible
deploy/package/build.sh "$@"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
programs=()
for platform in "${@:2}"; do
	archive=$(echo "$1"/klatch-*-"${platform/\//-}".tar.gz)
	mkdir -p "$work/$platform"
	tar -xf "$archive" -C "$work/$platform" --transform 's|.*/||' --wildcards '*/bin/klatch' '*/doc/klatch/libraries'
	bill "$work/$platform/klatch" >"${archive%.tar.gz}.cdx.json"
	programs+=("$platform=$work/$platform")
done
deploy/package/clients.sh "$1" "${programs[@]}"
cd "$1"
sha256sum -- *klatch* | tee SHA256SUMS
