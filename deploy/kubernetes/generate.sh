#!/usr/bin/env bash
# Renders the Helm chart for use with plain kubectl.
#
# Usage: generate.sh DIRECTORY
set -euo pipefail

render() { # FLAG…
	echo "# Generated from deploy/helm/klatch by: make kubernetes. See docs/operations/kubernetes.md."
	# Helm versions differ in the blank lines they emit between documents. kubectl chooses the namespace.
	helm template klatch "$(dirname "$0")/../helm/klatch" --namespace default --skip-tests \
		--set image.repository=klatch,image.tag=dev "$@" | grep -v -e '^# Source: ' -e '^$' -e '^  namespace: '
}

# The recovery has its own directory, so that kubectl apply -f deploy/kubernetes does not include it.
mkdir -p "$1/recovery"
render --set checkSettings=false >"$1/klatch.yaml" # kubectl would not wait for the check
render --set replicaCount=0,recovery.pod=klatch-0 --show-only templates/recovery.yaml >"$1/recovery/pod.yaml"
