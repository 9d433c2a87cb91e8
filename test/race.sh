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
run() { "$GOTESTSUM" --format-hide-empty-pkg -- -count=1 -p 3 -timeout 10m -exec 'env GOWORK=off' "$@"; }

# SQLite's engine is machine-translated C with a private heap. Instrumenting it is slow, and can find nothing.
race_flags=(-race -gcflags='github.com/ncruces/go-sqlite3-wasm/...=-race=false -d=checkptr=0 -dwarf=false')
race() { CGO_ENABLED=1 run "${race_flags[@]}" "$@"; }

# remaining_tests prints a pattern for the tests that make test does not run in full: those that call
# testkit.Integration, and all those of the other modules and of the stores, whose conformance suite -short abridges.
remaining_tests() {
	git grep --untracked -E '^func |testkit\.Integration|testing\.Short' '*_test.go' | awk -F '[: (]' '
		$2 == "func" { name = $3; is_test = name ~ /^(Test|Fuzz|Example)/ }
		$1 ~ /^(store|test|examples)\// { if (is_test) print name; next }
		$2 != "func" { print is_test ? name : ".*" } # any test might call a helper
	' | sort -u | paste -sd '|' -
}

# The stores take longest, so they start first.
case ${1:-} in
all)
	race -timeout 20m ./store/... work
	;;
'')
	integration=$(git grep --untracked -lE 'testkit\.Integration|testing\.Short' '*_test.go' ':!test' | xargs -n1 dirname)
	product=$(go list work | grep -Ev '/(docs|examples|internal/(bench|testkit)|test/(compat|module|couchbase/.*))(/|$)')
	sample='TestClusterShrinksAndGrowsUnderLoad|TestSpareReplacesLostVoter|TestSecretRotationUnderLoad'
	# These spend seconds on the computation of a single client. Other tests cover the same code with concurrent ones.
	sequential='TestMeasurement(CoversEveryFunction|MatchesGarbageCollector)|TestLargeAllocationIsRefused'
	sequential+='|TestAbortedScriptChangesNothing|TestDelBeyondTransactionLimit|Test(Browse|Collection)MatchesModel'
	sequential+='|TestMatchAgreesWithModel|TestReclaimEvictsMoreKeysThanItSamples|TestCrashLosesOnlyPlainUpdates'
	sequential+='|TestSessionsAgreeWithTheModel'

	# The integration tests mostly wait, which leaves time to compile for the race detector.
	CGO_ENABLED=1 nice -n 19 go list "${race_flags[@]}" -export -test $product >/dev/null &
	trap 'kill $! 2>/dev/null || true' EXIT
	run -run "^($(remaining_tests))\$" ./store/... ./test/... ./test/couchbase/... ./examples/... \
		$(printf './%s\n' $integration)
	trap - EXIT
	wait $!

	# The race detector itself crashes if two threads fire timers in virtual time: https://go.dev/issue/78156.
	# It finds races on one thread too.
	race -cpu 1 -short -skip "^($sequential)\$" $product |
		grep --line-buffered -Ev '^$|^=== (SKIP|Skipped)|NOT TESTED: integration' # they ran above
	race -cpu 1 -run '^TestChaos$' -skip 'TestChaos/.*/seed_[^1]' ./internal/node ./module/redis
	race -run "^($sample)\$" ./store/embedded
	;;
*)
	echo "RACE must be all, or empty." >&2
	exit 2
	;;
esac
