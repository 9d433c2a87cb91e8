#!/usr/bin/env bash
# Renders the Helm chart as klatch.yaml, for use with plain kubectl.
set -euo pipefail
echo "# Generated from deploy/helm/klatch by: make kubernetes. See docs/how-to/kubernetes.md."
# Helm versions differ in the blank lines they emit between documents.
helm template klatch "$(dirname "$0")/../helm/klatch" --namespace default \
	--set secret=klatch,image.repository=klatch,image.tag=dev | grep -v -e '^# Source: ' -e '^$'
