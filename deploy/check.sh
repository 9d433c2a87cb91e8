#!/usr/bin/env bash
# Checks the deployment files as far as possible without a container engine. It installs nothing. The tests that run
# the Compose services as processes need root. docs/reference/platforms.md lists what is covered.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH=$PATH:/usr/sbin:/sbin

missing=
for tool in docker-compose helm shellcheck promtool prometheus haproxy wget ip; do
	command -v "$tool" >/dev/null || missing+=" $tool"
done
if [ -n "$missing" ]; then
	echo "missing:$missing; run make tools" >&2
	exit 1
fi

echo "== shell scripts"
shellcheck deploy/*.sh deploy/*/*.sh test/tools.sh .ci/run

echo "== haproxy.cfg with fixed nodes"
STICKY=:8081 NONSTICKY=:8082 NODE1=127.0.0.1:8011 NODE2=127.0.0.1:8021 NODE3=127.0.0.1:8031 \
	REDIS_BIND=:6379 REDIS1=127.0.0.1:6380 REDIS2=127.0.0.2:6380 REDIS3=127.0.0.3:6380 \
	haproxy -c -f deploy/haproxy/haproxy.cfg

echo "== Prometheus alerts"
promtool test rules deploy/prometheus/alerts_test.yml
# A chart can only read files in its own directory, so it has a copy of the rules.
cmp deploy/prometheus/alerts.yml deploy/helm/klatch/alerts.yml ||
	{ echo "run: cp deploy/prometheus/alerts.yml deploy/helm/klatch"; exit 1; }

echo "== Kubernetes manifests"
deploy/kubernetes/generate.sh | diff deploy/kubernetes/klatch.yaml - || { echo "run: make kubernetes"; exit 1; }

echo "== image, Compose files, Helm chart and packages"
cd test/deploy
go test -count=1 -timeout 10m -parallel 3 -v . | grep -v '^=== '
[ "$(id -u)" = 0 ] || echo "NOT TESTED: the Compose services as processes; run this as root"
echo "NOT TESTED: a real container engine; see make compose-test"
