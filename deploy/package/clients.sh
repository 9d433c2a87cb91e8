#!/usr/bin/env bash
# Builds the jars, the npm package and the wheel of the clients from the last commit. The builds are reproducible.
# Each package has the version in its own manifest.
# Usage: clients.sh DIRECTORY
set -euo pipefail
cd "$(dirname "$0")/../.."
out=$(realpath "$1")
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH TZ=UTC
umask 022

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
git archive HEAD:clients | tar -x --no-same-permissions -C "$work"
for directory in java/src/main/resources/META-INF node python; do
	install -D -m 644 LICENSE "$work/$directory/LICENSE"
done

for profile in '!javax' javax; do
	mvn -B -q -f "$work/java" package -P "$profile" -Dmaven.test.skip -Dproject.build.outputTimestamp="$SOURCE_DATE_EPOCH"
done
cp "$work"/java/target/{,javax/}klatch-*.jar "$out"
npm pack --loglevel warn --pack-destination "$out" "$work/node" >/dev/null
bin/python/bin/python -m pip -q wheel --no-index --no-deps --no-build-isolation --wheel-dir "$out" "$work/python"
