#!/usr/bin/env bash
# Measures the resources used by a given number of 1 KiB sessions, for docs/reference/sizing.md. Requires root.
# Usage: sizes.sh sqlite|cluster SESSIONS. sqlite runs one node; cluster runs three with embedded storage.
set -euo pipefail
# In a private network namespace, all ports are free and no unrelated traffic is counted.
[ -n "${ISOLATED:-}" ] || ISOLATED=yes exec unshare --net "$0" "$@"
cd "$(dirname "$0")/.."
store=$1 sessions=$2 nodes=(1) pids=()
work=$(mktemp -d)
trap 'kill -KILL "${pids[@]}" || true; wait 2>/dev/null; rm -rf "$work"' EXIT

ip link set lo up mtu 1500
nft -f - <<<'table inet sizes {
	chain out { type filter hook output priority 0; th sport != 8000-8999 th dport != 8000-8999 counter; }
}'

start() { # NODE
	local url=sqlite:$work/$1/klatch.db
	[ "$store" = sqlite ] || url=cluster:$work/$1
	bin/klatch serve --name "n$1" --store "$url" --secret-file "$work/secret" --gossip "127.0.0.1:700$1" --join 127.0.0.1:7001,127.0.0.1:7002 \
		--app "127.0.0.1:800$1" --admin "127.0.0.1:810$1" --http "127.0.0.1:820$1" --drain-grace 0s --log-level error &
	pids[$1]=$!
}
ready() { until curl -sf -o /dev/null "127.0.0.1:810$1/readyz"; do kill -0 "${pids[$1]}" && sleep 0.02 || exit 1; done; }
metric() { curl -sf "127.0.0.1:810$1/metrics" | awk -v name="$2" '$1 ~ "^" name "($|[{])" { sum += $2 } END { printf "%.0f", sum }'; }
memory() { awk -v name="$2:" '$1 == name { printf "%d MiB", $2 / 1024 }' "/proc/${pids[$1]}/status"; }
sent() { nft list table inet sizes | grep -oP 'bytes \K\d+'; }
load() { ab -qkl "$@" | awk '/^(Non-2xx|Failed)/ && $3 > 0 { print; failed = 1 } END { exit failed }'; }

(umask 077 && head -c 32 /dev/urandom | base64 >"$work/secret")
if [ "$store" = cluster ]; then
	nodes=(1 2 3)
	bin/klatch init --secret-file "$work/secret" "$work/1" >/dev/null
fi
for n in "${nodes[@]}"; do start "$n"; done
for n in "${nodes[@]}"; do ready "$n"; done
until [[ $store = sqlite || $(bin/klatch status --admin http://127.0.0.1:8101) = *"any one of them may fail"* ]]; do sleep 0.2; done

before=$(sent) SECONDS=0 loads=()
for n in "${nodes[@]}"; do
	load -c 128 -n $((sessions / ${#nodes[@]})) -m POST "http://127.0.0.1:800$n/app?attributes=10&size=100" &
	loads+=($!)
done
for pid in "${loads[@]}"; do wait "$pid"; done
echo "$store: $sessions sessions made in $SECONDS s"
created=$(($(sent) - before))
for n in "${nodes[@]}"; do
	echo "n$n: memory $(memory "$n" RssAnon), mapped files $(memory "$n" RssFile), peak of both $(memory "$n" VmHWM), disk $(du -sm "$work/$n" | cut -f 1) MiB"
done
copies=$(metric 1 klatch_near_entries)
echo "n1: $copies copies; for each, $(($(metric 1 klatch_near_bytes) / copies)) bytes of near cache"

if [ "$store" = cluster ]; then
	echo "between all nodes, for a new session: $((created / sessions)) bytes"
	for method in PUT GET; do
		before=$(sent)
		for n in "${nodes[@]}"; do
			cookie=$(curl -sfi -X POST "127.0.0.1:800$n/app?attributes=10&size=100" | grep -o 'klatch=[^;]*')
			load -n 300 -m $method -C "$cookie" "http://127.0.0.1:800$n/app?name=a0"
		done
		echo "between all nodes, for a $method: $((($(sent) - before) / 900)) bytes"
	done
	before=$(sent)
	sleep 10
	echo "between all nodes, without requests: $((($(sent) - before) / 10)) bytes a second"
fi

for signal in KILL TERM; do
	kill -$signal "${pids[1]}"
	wait "${pids[1]}" 2>/dev/null || true
	before=$(date +%s%3N)
	start 1
	ready 1
	echo "n1 after SIG$signal: ready $(($(date +%s%3N) - before)) ms after its start, with $(memory 1 RssAnon) of memory"
done
