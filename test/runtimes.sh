#!/usr/bin/env bash
# Runs the clients' tests on the oldest versions of the frameworks that they support. tools.sh installs and pins all but
# Tomcat. Keep the table in docs/reference/platforms.md in step.
#
# Usage: runtimes.sh [PATTERN], to run only the lines at the end that match.
# shellcheck disable=SC2317 # run calls the functions
set -uo pipefail
cd "$(dirname "$0")/.." || exit
pattern=${1-}
runtimes=$PWD/bin/runtimes

# The client runs in a copy, beside the node_modules of the oldest versions.
express() (
	export KLATCH_BINARY=$PWD/bin/klatch
	copy=$runtimes/checkout
	rm -rf "$copy"/clients/node/{lib,test} &&
		cp -R --parents LICENSE docs/frameworks/{express,hono}.md clients/testdata clients/node/{LICENSE,lib,test} "$copy" &&
		npm test --prefix "$copy/clients/node"
)

django() (
	cd clients/python && "$runtimes/bin/python" -m unittest
)

maven() {
	mvn -B -q -f clients/java --projects .,tomcat "$@"
}

# The classes are compiled as for a release. Compiling them against the tested Tomcat would hide a changed signature.
tomcat() { # VERSION [ARGUMENT…]
	maven test-compile "${@:2}" && maven surefire:test "-Dtomcat.version=$1" "${@:2}"
}

results=()
run() {
	[[ "$1 $2" =~ $pattern ]] || return 0
	echo "+ $*"
	if "$@"; then results+=("ok   $1 $2"); else results+=("FAIL $1 $2"); fi
}

only_tomcat=-DexcludedGroups=slow,any-tomcat
run express oldest
run django oldest
run tomcat 9.0.67 $only_tomcat -Pjavax
run tomcat 10.1.0 $only_tomcat
run tomcat 11.0.0 $only_tomcat

printf '%s\n' "${results[@]:-Nothing matches $pattern.}"
[[ ${#results[@]} -gt 0 && ${results[*]} != *FAIL* ]]
