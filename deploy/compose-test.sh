#!/usr/bin/env bash
# Tests docker-compose.yml on a real container engine. It uses its own project name, image tag and ports, ignores .env,
# and removes what it has created.
set -euo pipefail
cd "$(dirname "$0")/.."

if ! { docker info && docker compose version && command -v curl; } >/dev/null 2>&1; then
	echo "NOT TESTED: docker compose up; it needs a running Docker engine, Compose 2 or later, and curl"
	exit 0
fi

unset COMPOSE_FILE COMPOSE_PROFILES ORIGIN BIND "${!KLATCH_@}"
export KLATCH_VERSION=compose-test-$$ PORT=28080 STICKY_PORT=28081 CONSOLE_PORT=27071 REDIS_PORT=26380
export PROMETHEUS_PORT=29090 GRAFANA_PORT=23001
compose() { docker compose --project-name "klatch-test-$$" --env-file /dev/null "$@"; }

work=$(mktemp -d)
cleanup() {
	local status=$?
	[ "$status" = 0 ] || compose --profile monitoring logs --tail 50 || true
	compose --profile monitoring down --volumes || true
	docker image rm "klatch:$KLATCH_VERSION" >/dev/null || true
	rm -rf "$work"
}
trap cleanup EXIT

fail() {
	echo "FAILED: $*" >&2
	exit 1
}
await() {
	local end=$((SECONDS + 120))
	until "$@"; do
		[ $SECONDS -lt $end ] || fail "not within two minutes: $*"
		sleep 1
	done
}
get() { curl --silent --fail --noproxy '*' --max-time 10 --cookie "$work/jar" --cookie-jar "$work/jar" "$@"; }
has() { # TEXT COMMAND…
	[[ $("${@:2}" 2>&1) = *"$1"* ]]
}

# served_by PORT COUNT loads the page ten times and succeeds if COUNT nodes served it. A lost session fails the test.
session=
served_by() {
	local page nodes=()
	for _ in {1..10}; do
		page=$(get "http://127.0.0.1:$1/") || return 1
		[[ $page =~ \"node\":\"([^\"]+)\",\"session\":\"([^\"]+)\" ]] || fail "unexpected page: $page"
		nodes+=("${BASH_REMATCH[1]}")
		: "${session:=${BASH_REMATCH[2]}}"
		[ "${BASH_REMATCH[2]}" = "$session" ] || fail "got session ${BASH_REMATCH[2]}, want $session"
	done
	[ "$(printf '%s\n' "${nodes[@]}" | sort -u | wc -l)" -eq "$2" ]
}
verify() { # NODES
	await has "n1, n2 and n3; any one of them may fail" compose exec -T klatch1 /klatch status
	await served_by "$PORT" "$1"
	await served_by "$STICKY_PORT" 1
}
secret() { compose exec -T klatch1 /klatch token show "/run/secrets/$1"; }
redis() (
	password=$(secret app_token)
	exec 3<>"/dev/tcp/127.0.0.1/$REDIS_PORT"
	printf 'AUTH %s\r\nPING\r\nQUIT\r\n' "$password" >&3
	cat <&3
)

echo "== up"
compose up --detach --wait
await has "http://127.0.0.1:$PORT" compose logs haproxy
verify 3
await has /logout get --location --header 'Accept: text/html' --data-urlencode "token=$(secret admin_token)" \
	"http://127.0.0.1:$CONSOLE_PORT/login"
await has PONG redis

echo "== scale up"
compose up --detach --wait --scale klatch-extra=2
verify 5

echo "== restart"
compose restart
verify 5

echo "== scale down"
compose up --detach --wait --scale klatch-extra=0
verify 3

echo "== down, and up with monitoring"
compose down
compose --profile monitoring up --detach --wait
verify 3
await has ',"3"]' get --data-urlencode 'query=sum(up{job="klatch"})' "http://127.0.0.1:$PROMETHEUS_PORT/api/v1/query"
await has klatch get --user "admin:$(secret grafana_password)" "http://127.0.0.1:$GRAFANA_PORT/api/search"

echo "== ORIGIN"
ORIGIN=http://prometheus:9090 compose --profile monitoring up --detach --wait
await has Prometheus get "http://127.0.0.1:$PORT/-/healthy"
echo "docker compose passed on a real engine. Couchbase was not tested."
