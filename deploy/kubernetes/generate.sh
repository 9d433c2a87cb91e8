#!/usr/bin/env bash
# Prints klatch.yaml, the manifests of the Helm chart for users of kubectl alone.
set -euo pipefail
echo "# Generated from deploy/helm/klatch by: make kubernetes. See docs/how-to/kubernetes.md."
# Helm releases differ in the blank lines between documents.
helm template klatch "$(dirname "$0")/../helm/klatch" --namespace default \
	--set secret=klatch,image.repository=klatch,image.tag=dev | grep -v -e '^# Source: ' -e '^$'
