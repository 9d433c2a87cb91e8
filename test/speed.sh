#!/usr/bin/env bash
# Benchmarks klatch builds with wrk: proxy cache hits compared with nginx, and session reads and writes on SQLite.
#
#   test/speed.sh bin/klatch [OTHER BUILD...]
#
# A shared machine's speed fluctuates, so all servers run throughout and take the load in alternating one-second slices.
# Ratios are medians over the rounds. For cache hits, the server is pinned to CPU 0 and wrk to CPU 1; for sessions they
# share all CPUs. With SENDFILE=off, nginx copies each body, as it does by default. With NODES=3, each build runs as
# three nodes on cluster:, of which the first takes the load; CPU time is that of all three.
set -euo pipefail
rounds=${ROUNDS:-15} loads=${LOADS:-hit-1k hit-16k hit-64k read save} port=${PORT:-19600} nodes=${NODES:-1}
dir=$(mktemp -d) && chmod 755 "$dir"
trap 'kill $(jobs -p) 2>/dev/null; wait; rm -rf "$dir"' EXIT
declare -A pids ports

await() { curl -sf --retry 30 --retry-all-errors --retry-delay 1 -o /dev/null "$1"; }

# One nginx serves as the origin on $port and as a cache for that origin on the next port.
start_nginx() {
	for size in 1k 16k 64k; do head -c $size /dev/urandom >"$dir/hit-$size"; done
	cat >"$dir/nginx.conf" <<-END
		daemon off; master_process off; pid nginx.pid; events {}
		http {
		  access_log off; sendfile ${SENDFILE:-on}; keepalive_requests 10000000;
		  client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
		  proxy_cache_path cache levels=2 keys_zone=objects:1m;
		  server { listen 127.0.0.1:$port; root $dir; expires 1d; }
		  server { listen 127.0.0.1:$((port + 1)); location / { proxy_pass http://127.0.0.1:$port; proxy_cache objects; } }
		}
	END
	PATH=$PATH:/usr/sbin taskset -c 0 nginx -p "$dir" -c nginx.conf -e stderr &
	pids[nginx]=$! ports[nginx]=$((port + 1)) origin=http://127.0.0.1:$port
	await "$origin/hit-1k"
}

# start_klatch BUILD LOAD
start_klatch() {
	local command=("$1") at=127.0.0.1 store i
	port=$((port + 20)) ports[$1]=$port store=(--store "sqlite:$dir/$port/klatch.db") pids[$1]=
	[[ $2 != hit-* ]] || command=(taskset -c 0 "$1") ports[$1]=$((port + 1))
	((nodes == 1)) || "$1" init "$dir/$port" >/dev/null
	for ((i = port; i < port + 4 * nodes; i += 4)); do
		((nodes == 1)) ||
			store=(--store "cluster:$dir/$i" --name "n$i" --secret-file "$dir/$port/secret" --join "$at:$((port + 3))")
		"${command[@]}" serve --http $at:$i --proxy $at:$((i + 1)) --admin $at:$((i + 2)) --gossip $at:$((i + 3)) \
			--origin "$origin" "${store[@]}" --drain-grace 0s --log-level error &
		pids[$1]+=" $!"
	done
	await "http://$at:$port/readyz"
	for ((i = 0; nodes > 1; i++)); do # until three nodes vote
		[[ $("$1" status --admin $at:$((port + 2)) 2>&1) != *'any one of them may fail'* ]] || break
		((i < 300))
		sleep 0.2
	done
	curl -sf -d "{\"attributes\": {\"cart\": \"$(printf %01000d 0)\"}}" "http://$at:$port/v1/sessions#[1-1000]" |
		grep -o '"id": *"[^"]*' | cut -d'"' -f4 >"$dir/ids-$port"
	if [[ -n ${PROFILES:-} ]]; then # output directory for CPU profiles
		curl -sf -o "$PROFILES/$2.pprof" "http://$at:$((port + 2))/debug/pprof/profile?seconds=$rounds" &
	fi
}

cat >"$dir/sessions.lua" <<-'END'
	local ids, n, save = {}, 0, false
	function init(args)
	  save, n = args[1] == "save", os.time() % 1e4 * 1e5
	  for id in io.lines(args[2]) do ids[#ids + 1] = id end
	end
	function request()
	  n = n + 1
	  local path = "/v1/sessions/" .. ids[n * 37 % #ids + 1] -- neighbours in the file would share a page
	  if save then return wrk.format("PATCH", path, nil, string.format('{"n": %d}', n)) end
	  return wrk.format("GET", path)
	end
END

ticks() { for pid in ${pids[$1]}; do cat "/proc/$pid/stat"; done | awk '{ sum += $14 + $15 } END { print sum }'; }

# turn SERVER LOAD prints requests per second and the server's CPU time per request in µs.
turn() {
	local url=http://127.0.0.1:${ports[$1]} before out
	before=$(ticks "$1")
	case $2 in
	hit-*) out=$(taskset -c 1 wrk -t1 -c32 -d1s "$url/$2") ;;
	*) out=$(wrk -t1 -c64 -d1s -s "$dir/sessions.lua" "$url" -- "$2" "$dir/ids-${ports[$1]}") ;;
	esac
	if grep 'Non-2xx\|Socket errors' <<<"$out" >&2; then return 1; fi
	awk -v ticks=$(($(ticks "$1") - before)) '/requests in/ { n = $1 } /^Requests/ { print $2, ticks * 1e4 / n }' <<<"$out"
}

median() { sort -g | awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)] }'; }

start_nginx
printf '%-8s %-20s %10s %13s %11s\n' load server requests/s 'to the first' µs/request
for load in $loads; do
	servers=("$@")
	[[ $load != hit-* ]] || servers=(nginx "$@")
	for build; do start_klatch "$build" "$load"; done
	for ((round = 0; round < rounds; round++)); do
		for i in "${!servers[@]}"; do turn "${servers[i]}" "$load" >>"$dir/$load.$i"; done
	done
	for i in "${!servers[@]}"; do
		printf '%-8s %-20s %10.0f %13.2f %10.1f\n' "$load" "${servers[i]}" "$(median <"$dir/$load.$i")" \
			"$(paste "$dir/$load.$i" "$dir/$load.0" | awk '{ print $1 / $3 }' | median)" "$(cut -d' ' -f2 "$dir/$load.$i" | median)"
	done
	for build; do kill ${pids[$build]} && wait ${pids[$build]}; done
done
