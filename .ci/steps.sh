# shellcheck shell=bash
# What .ci/run and .ci/full share: their environment, and the table that they end with.

export CI=true # a test that lacks a tool fails instead of being skipped
# The compiler needs a sixth less time if it collects garbage less often. The tests keep Go's default.
export GOFLAGS="${GOFLAGS:-} '-toolexec=env GOGC=400 GOMEMLIMIT=5GiB'"

logs=bin/logs/$(basename "$0")
rows=()

# step runs a command, copies its output to a log, adds its result to the table, and returns its exit status.
step() { # NAME COMMAND…
	local name=$1 start=$SECONDS status=0 result=passed
	shift
	echo "==== $name: $*"
	mkdir -p "$logs"
	"$@" 2>&1 | tee "$logs/$name.log" || status=$?
	[ $status = 0 ] || result="FAILED: see $logs/$name.log"
	rows+=("$(row "$name" $((SECONDS - start)) "$result")")
	return $status
}

row() { printf '%-14s %5d s  %s\n' "$@"; } # NAME SECONDS [RESULT]

trap 'printf "%s\n" "" "${rows[@]}"; row total $SECONDS' EXIT
trap 'exit 130' INT # or Ctrl-C would count as the failure of one step
