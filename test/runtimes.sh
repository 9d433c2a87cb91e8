#!/usr/bin/env bash
# Runs the clients' tests on the oldest versions that they support, and on the newest ones. tools.sh installs and pins
# all but Tomcat and Spring Boot. Keep the table in docs/reference/platforms.md in step.
#
# Usage: runtimes.sh [PATTERN], to run only the lines at the end that match.
# shellcheck disable=SC2317 # run calls the functions
set -uo pipefail
cd "$(dirname "$0")/.." || exit
pattern=${1-}
runtimes=$PWD/bin/runtimes
export KLATCH_BINARY=$PWD/bin/klatch NODE24_BINARY=$PWD/bin/node24/bin/node

# The client runs in a copy, beside the node_modules of that set of versions.
express() ( # VERSIONS
	export PATH=$runtimes/$1/bin:$PATH
	copy=$runtimes/$1/checkout
	rm -rf "$copy"/clients/node/{lib,test} &&
		cp -R --parents LICENSE docs/frameworks/{express,hono}.md clients/testdata clients/node/{LICENSE,lib,test} "$copy" &&
		npm test --prefix "$copy/clients/node"
)

django() ( # VERSIONS
	cd clients/python && "$runtimes/$1/bin/python" -m unittest
)

maven() {
	mvn -B -q -f clients/java --projects .,tomcat "$@"
}

# The classes are compiled as for a release. Compiling them against the tested Tomcat would hide a changed signature.
tomcat() { # VERSION [ARGUMENT…]
	maven test-compile "${@:2}" && maven surefire:test "-Dtomcat.version=$1" "${@:2}"
}

boot() { # VERSION [ARGUMENT…]
	maven test-compile && maven surefire:test@boot4 -Pboot4 "-Dspring-boot4.version=$1" "${@:2}"
}

results=()
run() {
	[[ "$1 $2" =~ $pattern ]] || return 0
	echo "+ $*"
	if "$@"; then results+=("ok   $1 $2"); else results+=("FAIL $1 $2"); fi
}

newest_java=-Djvm=$runtimes/newest/bin/java
only_tomcat=-DexcludedGroups=slow,any-tomcat
run express oldest
run express newest
run django oldest
run django newest
run tomcat 9.0.67 $only_tomcat -Pjavax
run tomcat 10.1.0 $only_tomcat
run tomcat 11.0.0 $only_tomcat
run tomcat 9.0.125 "$newest_java" $only_tomcat -Pjavax
run tomcat 10.1.63 "$newest_java" $only_tomcat
run tomcat 11.0.30 "$newest_java"
run boot 4.2.1 "$newest_java"

printf '%s\n' "${results[@]:-Nothing matches $pattern.}"
[[ ${#results[@]} -gt 0 && ${results[*]} != *FAIL* ]]
