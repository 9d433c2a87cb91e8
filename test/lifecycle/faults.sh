#!/usr/bin/env bash
# Reverts each fix in turn in a copy of the source, and checks that the lifecycle test reports a violation. Arguments
# name patches in testdata/faults (default: all). Each patch's header lists the seeds to try, in order, and the actions
# to choose from. Run it with make lifecycle-faults.
set -euo pipefail
cd "$(dirname "$0")/../.."
faults=$PWD/test/lifecycle/testdata/faults
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
chmod 755 "$work" # PostgreSQL runs as another user
[ $# != 0 ] || set -- $(basename -s .patch "$faults"/*.patch)

mkdir "$work/tree" "$work/bin"
git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents -t "$work/tree"
cd "$work/tree"
cat go.sum >>test/go.sum
go test -C test -c -vet=off -tags e2e -o "$work/lifecycle.test" ./lifecycle

missed=0
for name; do
	patch=$faults/$name.patch
	git apply "$patch"
	go build -ldflags '-s -w' -tags smalllimits -o "$work/bin/klatch-smalllimits" ./cmd/klatch
	# A patch may make the application import packages whose dependencies test/go.mod does not list.
	go build -C test -mod=mod -ldflags '-s -w' -o "$work/bin/lifecycle-application" ./lifecycle/application
	git apply -R "$patch"
	tried=0 found=
	for seed in $(sed -n 's/^Seeds: //p' "$patch" | tr , ' '); do
		tried=$((tried + 1))
		TMPDIR=$work "$work/lifecycle.test" -test.run '^TestLifecycle$' -test.timeout 15m -bin "$work/bin" \
			-seeds "$seed" -actions 3 -only "$(sed -n 's/^Actions: //p' "$patch")" >"$work/log" 2>&1 && continue
		# Ignore violations before the first action, which have some other cause.
		found=$(sed -n '/ action 1:/,$s/.*VIOLATION: //p' "$work/log" | sed -n 1p | cut -c1-200)
		[ -z "$found" ] || break
		tail -n 20 "$work/log"
	done
	if [ -n "$found" ]; then
		echo "$name: found within $tried seeds: $found"
	else
		echo "$name: NOT FOUND in $tried seeds"
		missed=1
	fi
done
exit "$missed"
