#!/usr/bin/env bash
# Builds the packages for pip, npm and Maven: those of the clients, and those that carry the program. The builds are
# reproducible. Each package has the version in its own manifest.
# Usage: clients.sh DIRECTORY OS/ARCH=FILES…
# FILES is a directory with the program, klatch, and the output of licenses.sh, libraries.
set -euo pipefail
cd "$(dirname "$0")/../.."
out=$(realpath "$1")
shift
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH TZ=UTC LC_ALL=C
umask 022

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
git -C clients ls-files -z --cached --others --exclude-standard |
	tar -c -C clients --null --ignore-failed-read --mode=u=rwX,go=rX -T - | tar -x --no-same-permissions -C "$work"
for directory in java/src/main/resources/META-INF java/testing/src/main/resources/META-INF node python; do
	install -D -m 644 LICENSE "$work/$directory/LICENSE"
done

maven=(mvn -B -q -Dmaven.test.skip -Dmaven.install.skip -Dproject.build.outputTimestamp="$SOURCE_DATE_EPOCH")
for profile in glassfish javax; do
	"${maven[@]}" -f "$work/java" deploy -P "$profile" -DaltDeploymentRepository="release::file://$work/maven"
done
"${maven[@]}" -f "$work/java/testing" package
cp "$work"/java/{target/{,javax/},glassfish/target/}klatch-*.jar "$out"
npm pack --loglevel warn --pack-destination "$out" "$work/node" >/dev/null
bin/python/bin/python -m pip -q wheel --no-index --no-deps --no-build-isolation --wheel-dir "$out" "$work/python"
PYTHONPATH=clients/server bin/python/bin/python -B deploy/package/servers.py "$out" "$work/maven" "$@"

# Only jars and POMs stay, because Maven's other files have the time of the build.
pom=$(find "$work/maven" -name 'klatch-test-*.pom')
cp "$work"/java/testing/target/klatch-test-*.jar "${pom%/*}"
find "$work/maven" -type f ! -name '*.jar' ! -name '*.pom' -delete
version=${pom##*/klatch-test-}
(cd "$work/maven" && tar -cf "$out/klatch-maven-${version%.pom}.tar" \
	--sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner -- *)
