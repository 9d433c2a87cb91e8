#!/usr/bin/env bash
# Implements make bench. Usage: run.sh NAME [GO TEST FLAG...]
#
# NAME is a Go benchmark without its prefix, optionally with a sub-benchmark, as in Speed/hits/1k. Two more names redraw
# the charts of docs/operations/capacity.md#large-clusters.
set -euo pipefail
cd "$(dirname "$0")/../.."
name=$1
shift

# benchmarks prints the directory and the name of each Go benchmark.
benchmarks() {
	grep -ro --include='*_test.go' --exclude-dir=bin '^func Benchmark[[:alnum:]]*' . |
		sed 's|^\./||; s|[^/]*:func Benchmark| |; s|^ |./ |' | sort
}

list() {
	echo 'use: make bench NAME=… [ARGS="flags of go test"] [BEFORE=another/klatch], with one of these names:'
	benchmarks | awk '$1 != dir { dir = $1; printf "\n  %-32s", dir } { printf " %s", $2 }'
	printf '\n  %-32s %s\n' 'charts in docs/images/' 'ReplicationCost Scaling'
}

run() { # DIRECTORY NAME [FLAG...]
	go test -C "$1" -tags e2e -timeout 3h -run '^$' -bench "^Benchmark${2//\//\$/^}\$" "${@:3}"
}

case $name in
'')
	list
	;;
Scaling) # a test, because benchmarks cannot run in virtual time
	go test -C internal/testkit/netsim -timeout 3h -run '^TestScaling$' -v -scaling.table "$PWD/bin/scaling.md" \
		-scaling.nodes 3,10,20,50,100 -scaling.rates 0,100,1000,10000 "$@"
	gnuplot -e 'chart = "docs/images/scaling.svg"' internal/testkit/netsim/scaling.gnuplot
	;;
ReplicationCost)
	run store/postgres Get | tee bin/replication.txt
	run internal/record Replication -benchtime 2s -replication.nodes 3,8,20,64 -replication.idle 3s "$@" |
		tee -a bin/replication.txt
	gnuplot -e 'chart = "docs/images/replication.svg"' internal/record/replication.gnuplot
	;;
*)
	dirs=$(benchmarks | awk -v name="${name%%/*}" '$2 == name { print $1 }')
	if [ -z "$dirs" ]; then
		list >&2
		exit 1
	fi
	for dir in $dirs; do
		benchtime=3s
		[ "$dir" != test/bench/ ] || benchtime=15x # rounds
		[[ ! $name =~ ^(RealPage|Calls|CacheWrites|RunStart) ]] || benchtime=7x
		[[ ! $name =~ ^RunRecovery ]] || benchtime=3x
		[[ ! $name =~ ^(CacheCapacity|CacheChurn|CacheStalls|Fleet|Losses|Millions) ]] || benchtime=1x
		run "$dir" "$name" -v -benchtime $benchtime "$@"
	done
	;;
esac
