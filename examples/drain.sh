#!/bin/sh
# Runs a server, and takes it out of rotation before it stops. Usage: drain.sh COMMAND [ARGUMENT…]
#
# A server that closes its port drops the requests that have just arrived, and a load balancer cannot repeat a POST. So
# SIGTERM first creates /tmp/draining, upon which the server must fail its health check, and is passed on 3 s later.
rm -f /tmp/draining # a restarted container keeps its files
"$@" &
server=$!
trap 'touch /tmp/draining; sleep 3; kill $server; wait $server; exit $?' INT TERM
wait $server
