#!/usr/bin/env bash
# Injects one known bug at a time into a copy of the source, and requires that its fault driver reports a violation.
# Run it with make mutants. The argument is a regular expression that selects patches by path (default: all).
#
# The text before a patch's diff says how to find the bug. For the simulated driver, "Workload:" names a workload other
# than records. For real processes, "Seeds:" lists the seeds to try, in order, and "Actions:" what they choose from.
# If a driver would take too long to find the bug, "Test:" names a package and an ordinary test that must fail instead.
# For the clients' caches, "Story:" names the subtest of TestCaches that must report a violation. The patches of
# internal/appcache need no such text: its own generated history finds them.
set -euo pipefail
cd "$(dirname "$0")/.."
patches=$(git ls-files '*/testdata/faults/*.patch' | grep -E "${1:-.}") || { echo "No patch matches $1." >&2; exit 1; }

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
chmod 755 "$work" # PostgreSQL runs as another user
mkdir "$work/tree"
git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents -t "$work/tree"
ln -s "$PWD/clients/node/node_modules" "$work/tree/clients/node/"
cd "$work/tree"

header() { sed -n "s/^$1: //p" "$patch"; }

# The functions below set found to the first violation, and leave the driver's output in the file log.

run_test() {
	local package name
	read -r package name < <(header Test)
	go test -count=1 -run "^$name\$" "$package" >log 2>&1 && return
	found=$(awk '/^--- FAIL/ { print "found by " $3; exit }' log) # empty if the package does not compile
}

run_simulated() {
	local workload
	workload=$(header Workload)
	go test -count=1 -run "^TestChaos$/${workload:-records}" ./internal/node -chaos.runs 300 >log 2>&1 && return
	found=$(awk '/--- FAIL.*seed/ { seed = $3 } sub(/.*found by/, "found by") { print seed ": " $0; exit }' log)
}

run_history() {
	go test -count=1 -run '^TestHistoriesMatchRegister$' ./internal/appcache -history.runs 60 >log 2>&1 && return
	found=$(awk '/--- FAIL.*seed/ { print "found by " $3; exit }' log)
}

run_processes() {
	local seed
	go build -ldflags '-s -w' -tags smalllimits -o bin/klatch-smalllimits ./cmd/klatch
	go build -C test/couchbase -o ../../bin/cbserver ./cmd/cbserver
	# A patch may make the application import packages whose dependencies test/go.mod does not list.
	cat go.sum >>test/go.sum
	go build -C test -mod=mod -ldflags '-s -w' -o ../bin/lifecycle-application ./lifecycle/application
	for seed in $(header Seeds | tr , ' '); do
		TMPDIR=$work go test -C test -tags e2e -count=1 -run '^TestLifecycle$' ./lifecycle \
			-args -seeds "$seed" -actions 3 -only "$(header Actions)" >log 2>&1 && continue
		# Violations before the first action have some other cause.
		found=$(sed -n "/ action 1:/,\$s/.*VIOLATION: /seed $seed: /p" log | sed -n 1p)
		[ -z "$found" ] || return 0
	done
}

run_story() {
	go build -ldflags '-s -w' -o bin/klatch ./cmd/klatch
	TMPDIR=$work go test -C test -tags e2e -count=1 -run "^TestCaches\$/$(header Story)" ./applications >log 2>&1 && return
	found=$(sed -n "s|.*VIOLATION: |$(header Story): |p" log | sed -n 1p)
}

status=0
for patch in $patches; do
	found=
	git apply --whitespace=nowarn "$patch"
	if [ -n "$(header Test)" ]; then
		run_test
	elif [ -n "$(header Story)" ]; then
		run_story
	elif [[ $patch == internal/appcache/* ]]; then
		run_history
	elif [[ $patch == internal/node/* ]]; then
		run_simulated
	else
		run_processes
	fi
	git apply --whitespace=nowarn -R "$patch"
	printf '%s: %.200s\n' "$(basename "$patch" .patch)" "${found:-NOT FOUND}"
	if [ -z "$found" ]; then
		tail -n 20 log
		status=1
	fi
done
exit $status
