#!/usr/bin/env bash
# Prints the version of this source, such as v1.2.0. A Git checkout that is not exactly that tag adds its number of
# commits and its hash, as in v1.2.0+345.gabcdef0. So the packages of later commits are upgrades, and so is v1.2.1.
set -euo pipefail
cd "$(dirname "$0")/../.."

version=$(sed -n 's/^var release = "\(.*\)"$/\1/p' cmd/klatch/version.go)
# A source archive may have been unpacked inside another repository, so it is not enough that Git succeeds.
if [ -e .git ] && commit=$(git describe --always --exclude '*' --dirty=.dirty 2>/dev/null) &&
	[ "$(git describe --tags --match "$version" --always --dirty)" != "$version" ]; then
	version+=+$(git rev-list --count HEAD).g$commit
fi
echo "$version"
