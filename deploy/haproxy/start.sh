#!/bin/sh
# Starts HAProxy in docker-compose.yml, and logs the published addresses once a node is ready.
set -eu
trap 'exit 0' USR1 TERM # a container's first process ignores signals by default
dir=$(dirname "$0")

if [ -n "$ORIGIN" ]; then
	NODES=klatch:8080 site="Your server, behind the caching proxy:"
else
	NODES=klatch:7072 site="A page with your session, and the node that served it:"
fi
DNS=$(sed -n 's/^nameserver  *\([0-9.][0-9.]*\) *$/\1:53/p' /etc/resolv.conf | head -n 1)
export NODES DNS NONSTICKY=:8080 STICKY=:8081 REDIS_BIND=:6380 REDIS_NODES=klatch:6380
haproxy -c -f "$dir/haproxy.cfg" -f "$dir/compose.cfg" >/dev/null # shows the errors that -q would hide

# HAProxy would report nodes that are still starting as down. A node that is really down delays it by 10 s.
for node in klatch1 klatch2 klatch3; do
	timeout 10 sh -c "until wget -q -O /dev/null http://$node:7071/readyz; do sleep 1; done" &
done 2>/dev/null
wait 2>/dev/null

announce() {
	until wget -q -O /dev/null http://127.0.0.1:8080/readyz 2>/dev/null; do sleep 1; done
	sleep 2 # let the nodes' startup messages pass first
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

# Without -q, every backend prints three warnings for each node that it discovers. compose.cfg logs to descriptor 3.
exec haproxy -q -W -db -f "$dir/haproxy.cfg" -f "$dir/compose.cfg" 3>&1
