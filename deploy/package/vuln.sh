#!/usr/bin/env bash
# Checks the dependencies against the Go vulnerability database, which needs the internet.
# Usage: vuln.sh [--where-possible]. With that flag, only a vulnerability is an error.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit

tools=$(mktemp -d) || exit
trap 'rm -r "$tools"' EXIT
# "go run" would hide the exit status, which is 3 for a vulnerability.
GOBIN=$tools go install golang.org/x/vuln/cmd/govulncheck@latest && "$tools/govulncheck" ./...
status=$?
if [[ $status != [03] && ${1-} == --where-possible ]]; then
	echo "WARNING: the dependencies are unchecked. Before you publish, run make vuln where the internet is reachable." >&2
	exit 0
fi
exit $status
