# TLS on the ports of the nodes in docker-compose.yml: the API, the console, Redis and the caching proxy. The site's
# two ports stay plain HTTP, because no browser trusts this CA. See docs/operations/docker.md.
#
#   docker compose -f docker-compose.yml -f deploy/tls/compose.yml up

x-klatch: &klatch
  environment:
    KLATCH_TLS_CERT: /run/certs/klatch.pem
    KLATCH_TLS_KEY: /run/certs/klatch.key
    KLATCH_INSECURE: ""
    KLATCH_CA: /run/certs/ca.pem # for the health check and docker compose exec klatch1 /klatch status
  volumes: ["certs:/run/certs:ro"]

services:
  # Also creates a CA, whose key no other container gets. The nodes share one certificate, as they share one DNS name.
  klatch-init:
    command: >-
      init --ca-dir /var/lib/klatch-ca --certs-dir /run/certs --cert klatch
      --secrets-dir /run/secrets --app-dir /run/klatch /var/lib/klatch /nodes/2 /nodes/3
    volumes: ["ca:/var/lib/klatch-ca", "certs:/run/certs"]

  klatch1: *klatch
  klatch2: *klatch
  klatch3: *klatch
  klatch-extra: *klatch

  app:
    environment:
      KLATCH_NODES: https://klatch:7070
      KLATCH_CA: /run/klatch/ca.pem

  # The users of these two cannot read the nodes' key.
  haproxy:
    environment:
      ADMIN_CA: /run/certs/ca.pem
    volumes: ["certs:/run/certs:ro"]

  prometheus:
    volumes: ["certs:/run/certs:ro", "./deploy/tls/prometheus.yml:/etc/prometheus/prometheus.yml:ro"]

volumes:
  ca:
  certs:
