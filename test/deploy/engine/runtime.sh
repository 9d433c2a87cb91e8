#!/usr/bin/env bash
# The private engine's container runtime: runc, plus bind mounts of the host's directories that an image lists in its
# environment, as HOST_MOUNTS=PATH:ro,PATH:rw. Docker has no other way to give mounts to an unmodified Dockerfile.
set -euo pipefail

# The working directory is the container's OCI bundle.
if [[ " $* " = *" create "* ]] && grep -q HOST_MOUNTS= config.json; then
	config=$(jq '.mounts += [
		.process.env[] | select(startswith("HOST_MOUNTS=")) | ltrimstr("HOST_MOUNTS=") | split(",")[] | split(":")
		| {type: "bind", source: .[0], destination: .[0], options: ["bind", .[1]]}
	]' config.json)
	echo "$config" >config.json
fi
exec runc "$@"
