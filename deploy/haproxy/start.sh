#!/bin/sh
# Starts HAProxy in docker-compose.yml, and logs the published addresses once the site and a node are ready.
set -eu
trap 'exit 0' USR1 TERM # a container's first process ignores signals by default
dir=$(dirname "$0")
tls=${ADMIN_CA:+s} # the suffix of the nodes' URL schemes

if [ -n "$ORIGIN" ]; then
	NODES=klatch:8080 site="Your server, behind the caching proxy:"
	[ -z "$tls" ] || export NODE_CA="$ADMIN_CA"
else
	NODES=app:$APP_PORT site="The application, $APP:"
fi
DNS=$(sed -n 's/^nameserver  *\([0-9.][0-9.]*\) *$/\1:53/p' /etc/resolv.conf | head -n 1)
export NODES DNS NONSTICKY=:8080 STICKY=:8081 REDIS_BIND=:6380 REDIS_NODES=klatch:6380
haproxy -c -f "$dir/haproxy.cfg" -f "$dir/compose.cfg" >/dev/null # shows the errors that -q would hide

# HAProxy would report servers that are still starting as down. A node that is really down delays it by 10 s, and an
# application by 30 s.
await() { # SECONDS URL
	timeout "$1" sh -c "until wget -S -O /dev/null $2 2>&1 | grep -qE 'HTTP/1.. (200|404)'; do
		sleep 1
	done" 2>/dev/null &
}
for node in klatch1 klatch2 klatch3; do
	[ -n "$tls" ] || await 10 "http://$node:7071/readyz" # not every BusyBox can use TLS
done
[ -n "$ORIGIN" ] || await 30 "http://$NODES/readyz"
wait 2>/dev/null

healthy() { wget -q -O /dev/null http://127.0.0.1:8404 2>/dev/null; }

announce() {
	# Ask twice, because HAProxy counts a new server as up until its first check.
	until healthy && sleep 3 && healthy; do sleep 1; done
	cat <<-END

		klatch is ready. $site
		  http://127.0.0.1:$PORT   round robin
		  http://127.0.0.1:$STICKY_PORT   sticky
		Console: http$tls://127.0.0.1:$CONSOLE_PORT
		  Log in with the token from: docker compose exec klatch1 /klatch token show
		For an application on this host:
		  export KLATCH_NODES=http$tls://127.0.0.1:$API_PORT KLATCH_DISCOVERY=false
		  export KLATCH_TOKEN=\$(docker compose exec -T klatch1 /klatch token show /run/secrets/app_token)
		Redis: redis$tls://127.0.0.1:$REDIS_PORT
		  The password is KLATCH_TOKEN.
	END
	[ -z "$tls" ] || cat <<-END
		These three ports use TLS. To trust their CA:
		  docker compose cp klatch1:$ADMIN_CA . && export KLATCH_CA="\$PWD/ca.pem"
	END
	echo
}
announce &

# Without -q, every backend prints three warnings for each node that it discovers. compose.cfg logs to descriptor 3.
exec haproxy -q -W -db -f "$dir/haproxy.cfg" -f "$dir/compose.cfg" 3>&1
