#!/usr/bin/env bash
# Injects one bug at a time into a copy of the source, and requires that TestChaos detects it. The arguments name patches
# in testdata/faults; the default is all. RUNS limits the number of seeds for each.
set -euo pipefail
cd "$(dirname "$0")/../.."
runs=${RUNS:-300}
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT

if [ $# = 0 ]; then
	set -- $(basename -s .patch internal/node/testdata/faults/*.patch)
fi

missed=0
for name; do
	fault=internal/node/testdata/faults/$name.patch
	package=internal/node
	[[ $name != read-lease-* ]] || package=internal/document
	rm -rf "$copy/tree"
	mkdir "$copy/tree"
	git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents -t "$copy/tree"
	git -C "$copy/tree" apply --whitespace=nowarn "$PWD/$fault" # fails where the source has moved on: make the patch anew
	(cd "$copy/tree" && go test -c -o "$copy/node.test" "./$package")
	if (cd "$copy/tree/$package" && timeout 600 "$copy/node.test" -test.run '^TestChaos$' -chaos.runs "$runs") >"$copy/log" 2>&1; then
		echo "$name: NOT FOUND in $runs runs"
		missed=1
		continue
	fi
	if ! grep -q 'found by' "$copy/log"; then
		echo "$name: the test failed without a finding:"
		tail -n 30 "$copy/log"
		missed=1
		continue
	fi
	echo "$name: $(grep -o 'seed [0-9]* broke a promise.*' "$copy/log")"
	grep -o 'found by [a-z ]*' "$copy/log" | sort | uniq -c | sort -rn
done
exit "$missed"
