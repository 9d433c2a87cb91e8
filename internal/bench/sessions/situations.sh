#!/bin/bash
# Runs klatch bench sessions --situations against a temporary Couchbase test server. Arguments are passed on.
set -euo pipefail
cd "$(dirname "$0")/../../.."

# setsid keeps Ctrl-C from stopping the server before the nodes have left.
coproc server { exec setsid bin/cbserver -kv 0 -mgmt 0; }
pid=$server_PID
trap 'kill "$pid"; wait "$pid" || true' EXIT
read -r url <&"${server[0]}"

KLATCH_STORE_USER=Administrator KLATCH_STORE_PASSWORD=password \
	bin/klatch bench sessions --situations --couchbase "$url" "$@"
