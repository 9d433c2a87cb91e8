#!/bin/sh
# Starts HAProxy in docker-compose.yml, and logs the published addresses once a node is ready.
set -eu
dir=$(dirname "$0")

if [ -n "$ORIGIN" ]; then
	NODES=klatch:8080 site="Your server, behind the caching proxy:"
else
	NODES=klatch:7072 site="A page with your session, and the node that served it:"
fi
DNS=$(sed -n 's/^nameserver  *\([0-9.][0-9.]*\) *$/\1:53/p' /etc/resolv.conf | head -n 1)
export NODES DNS NONSTICKY=:8080 STICKY=:8081 REDIS_BIND=:6380 REDIS_NODES=klatch:6380

announce() {
	until wget -q -O /dev/null http://127.0.0.1:8080/readyz 2>/dev/null; do sleep 1; done
	sleep 5 # let the other nodes' startup messages pass first
	cat <<-END

		klatch is ready. $site
		  http://127.0.0.1:$PORT   round robin
		  http://127.0.0.1:$STICKY_PORT   sticky
		Console: http://127.0.0.1:$CONSOLE_PORT
		  Log in with the token from: docker compose exec klatch1 /klatch token show
		Redis: redis://127.0.0.1:$REDIS_PORT
		  The password is the token from: docker compose exec klatch1 /klatch token show /run/secrets/app_token

	END
}
announce &

exec haproxy -W -db -f "$dir/haproxy.cfg" -f "$dir/compose.cfg"
