#!/usr/bin/env bash
# Runs what make test leaves out: the integration tests, the nested modules and the race detector. Run it with make
# test-all, which provides the workspace and GOTESTSUM.
#
# The race detector makes a test about six times as expensive, so it covers the product's fast tests and a sample of the
# integration tests. With the argument "all", it covers everything.
set -euo pipefail
cd "$(dirname "$0")/.."

# Without atexit_sleep_ms, each process that a test starts would sleep for a second before it exits.
export GORACE="atexit_sleep_ms=0 suppressions=\"$PWD/test/couchbase/gocb.race\""

# Tests that run the go command must see their own module, not the workspace.
run() { "$GOTESTSUM" --format-hide-empty-pkg -- -count=1 -p 3 -timeout 20m -exec 'env GOWORK=off' "$@"; }

# SQLite's engine is machine-translated C with a private heap. Instrumenting it is slow, and can find nothing.
race() { CGO_ENABLED=1 run -race -gcflags='github.com/ncruces/go-sqlite3-wasm/...=-race=false -d=checkptr=0' "$@"; }

# The stores take longest, so they start first.
case ${1:-} in
all)
	race ./store/... work
	;;
'')
	integration=$(git grep --untracked -lE 'testkit\.Integration|testing\.Short' '*_test.go' ':!test' | xargs -n1 dirname)
	product=$(go list work | grep -Ev '/(docs|examples|internal/(bench|testkit)|test/(compat|module|couchbase/.*))(/|$)')
	sample='TestChaos|TestClusterShrinksAndGrowsUnderLoad|TestSpareReplacesLostVoter|TestSecretRotationUnderLoad'

	run ./store/... ./test/... ./test/couchbase/... ./examples/... $(printf './%s\n' $integration)
	race -short $product | grep --line-buffered -Ev '^$|^=== (SKIP|Skipped)|NOT TESTED: integration' # they ran above
	race -run "^($sample)\$" -skip 'TestChaos/.*/seed_[^1]' ./store/embedded ./internal/node ./module/redis
	;;
*)
	echo "RACE must be all, or empty." >&2
	exit 2
	;;
esac
