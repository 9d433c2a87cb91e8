# Three klatch nodes with the embedded store behind HAProxy. See docs/how-to/docker.md; .env.example lists the
# variables.
#
#   docker compose up                                                        a demo page at http://127.0.0.1:8080
#   ORIGIN=http://host.docker.internal:3000 docker compose up                your server behind the caching proxy
#   docker compose --profile monitoring up                                   with Prometheus and Grafana
#   docker compose -f docker-compose.yml -f deploy/couchbase/compose.yml up  with Couchbase as the store
#
# Containers use HTTP without TLS. The APIs require tokens, and traffic between nodes is encrypted.

name: klatch

x-service: &service
  restart: unless-stopped
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging:
    driver: json-file
    options: {max-size: 10m, max-file: "3"}

x-health: &health
  interval: 5s
  timeout: 3s
  start_period: 60s
  retries: 3

x-image: &image
  <<: *service
  image: klatch:${KLATCH_VERSION:-dev}
  pull_policy: never # built by klatch-init before any container is created
  read_only: true

x-klatch: &klatch
  <<: *image
  environment: &klatch-environment
    KLATCH_HTTP: 0.0.0.0:7070
    KLATCH_ADMIN: 0.0.0.0:7071
    KLATCH_REDIS: 0.0.0.0:6380
    # HAProxy forwards to the demo page, or to the caching proxy if ORIGIN is set.
    KLATCH_APP: 0.0.0.0:7072
    KLATCH_PROXY: ${ORIGIN:+0.0.0.0:8080}
    KLATCH_ORIGIN: ${ORIGIN:-}
    # Docker chooses the subnet. Only this project's containers and the host can reach the proxy directly.
    KLATCH_TRUSTED_PROXIES: ${ORIGIN:+10.0.0.0/8,172.16.0.0/12,192.168.0.0/16}
    KLATCH_GOSSIP: 0.0.0.0:7946 # each node advertises its container's address
    KLATCH_JOIN: klatch:7946
    KLATCH_STORE: cluster:/var/lib/klatch
    KLATCH_STORE_VOTERS: 3
    KLATCH_API_TOKENS: /run/secrets/api_tokens
    KLATCH_TOKEN_FILE: /run/secrets/admin_token # for docker compose exec klatch1 /klatch status
    KLATCH_SECRET_FILE: /run/secrets/cluster_secret
    KLATCH_INSECURE: http
    KLATCH_DRAIN_GRACE: 3s
  depends_on:
    klatch-init:
      condition: service_completed_successfully
  extra_hosts: ["host.docker.internal:host-gateway"]
  networks:
    default:
      aliases: [klatch] # resolves to all nodes, for HAProxy, Prometheus and joining nodes
  healthcheck:
    <<: *health
    test: ["CMD", "/klatch", "health"]
  # Longer than a drain: 3 s for load balancers to notice, 10 s for requests in flight, 5 s to leave the cluster,
  # 30 s to hand over the store.
  stop_grace_period: 60s
  mem_limit: ${NODE_MEMORY:-2g}

services:
  # Generates missing secrets, bootstraps the cluster, and exits. It runs at each "up" and "restart". If any of the
  # three data volumes has been used, it does not bootstrap, so a node that has lost its volume joins the others.
  klatch-init:
    <<: *image
    build: # only here, because concurrent builds of one tag conflict
      context: .
      args:
        VERSION: ${KLATCH_VERSION:-dev}
    command: [init, --secrets-dir, /run/secrets, /var/lib/klatch, /nodes/2, /nodes/3]
    environment: # your own secrets, if any
      KLATCH_INIT_CLUSTER_SECRET: ${KLATCH_INIT_CLUSTER_SECRET:-}
      KLATCH_INIT_ADMIN_TOKEN: ${KLATCH_INIT_ADMIN_TOKEN:-}
      KLATCH_INIT_APP_TOKEN: ${KLATCH_INIT_APP_TOKEN:-}
      KLATCH_INIT_METRICS_TOKEN: ${KLATCH_INIT_METRICS_TOKEN:-}
      KLATCH_INIT_GRAFANA_PASSWORD: ${KLATCH_INIT_GRAFANA_PASSWORD:-}
      KLATCH_INIT_STORE_PASSWORD: ${KLATCH_INIT_STORE_PASSWORD:-}
      KLATCH_INIT_COUCHBASE_ADMIN_PASSWORD: ${KLATCH_INIT_COUCHBASE_ADMIN_PASSWORD:-}
    volumes:
      - secrets:/run/secrets
      - klatch1-data:/var/lib/klatch
      - klatch2-data:/nodes/2:ro
      - klatch3-data:/nodes/3:ro
    network_mode: none
    healthcheck:
      disable: true
    mem_limit: 128m
    restart: "no"

  klatch1:
    <<: *klatch
    environment:
      <<: *klatch-environment
      KLATCH_NAME: n1
    volumes: ["klatch1-data:/var/lib/klatch", "secrets:/run/secrets:ro"]

  klatch2:
    <<: *klatch
    environment:
      <<: *klatch-environment
      KLATCH_NAME: n2
    volumes: ["klatch2-data:/var/lib/klatch", "secrets:/run/secrets:ro"]

  klatch3:
    <<: *klatch
    environment:
      <<: *klatch-environment
      KLATCH_NAME: n3
    volumes: ["klatch3-data:/var/lib/klatch", "secrets:/run/secrets:ro"]

  # Additional nodes, named extra-1, extra-2 and so on: docker compose up -d --scale klatch-extra=2
  klatch-extra:
    <<: *klatch
    environment:
      <<: *klatch-environment
      KLATCH_NAME: extra-{replica} # the node inserts the number of its container
      KLATCH_STORE_VOTERS: 0 # never holds data, so removing any number of these containers keeps the quorum
    volumes: ["secrets:/run/secrets:ro"]
    tmpfs: ["/var/lib/klatch:uid=65532,gid=65532"]
    scale: ${KLATCH_EXTRA:-0}

  haproxy:
    <<: *service
    image: haproxy:2.6.23-alpine
    command: [sh, /etc/haproxy/start.sh]
    environment:
      ORIGIN: ${ORIGIN:-}
      http_proxy: "" # Docker may set a proxy in all containers, which the health check must not use
      # The published ports, for the startup message.
      PORT: ${PORT:-8080}
      STICKY_PORT: ${STICKY_PORT:-8081}
      CONSOLE_PORT: ${CONSOLE_PORT:-7071}
      REDIS_PORT: ${REDIS_PORT:-6380}
    volumes:
      - ./deploy/haproxy:/etc/haproxy:ro
    ports:
      - ${BIND:-127.0.0.1}:${PORT:-8080}:8080
      - ${BIND:-127.0.0.1}:${STICKY_PORT:-8081}:8081
      - 127.0.0.1:${CONSOLE_PORT:-7071}:7071
      - 127.0.0.1:${REDIS_PORT:-6380}:6380
    depends_on: [klatch1, klatch2, klatch3]
    healthcheck: # healthy once HAProxy can reach a ready node
      <<: *health
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8080/readyz"]
    mem_limit: 256m
    read_only: true

  prometheus:
    <<: *service
    image: prom/prometheus:v2.53.3
    profiles: [monitoring]
    volumes:
      - ./deploy/prometheus:/etc/prometheus:ro
      - prometheus-data:/prometheus
      - secrets:/run/secrets:ro # its user can read only metrics_token and grafana_password
    depends_on:
      klatch-init:
        condition: service_completed_successfully
    ports:
      - 127.0.0.1:${PROMETHEUS_PORT:-9090}:9090
    healthcheck:
      <<: *health
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:9090/-/ready"]
    mem_limit: 512m

  grafana:
    <<: *service
    image: grafana/grafana:12.3.3
    profiles: [monitoring]
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/grafana_password
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/klatch.json
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_PLUGINS_PREINSTALL_DISABLED: "true" # the dashboard needs no plugins
    volumes:
      - ./deploy/grafana/datasources.yml:/etc/grafana/provisioning/datasources/klatch.yml:ro
      - ./deploy/grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/klatch.yml:ro
      - ./deploy/grafana/klatch.json:/etc/grafana/dashboards/klatch.json:ro
      - grafana-data:/var/lib/grafana
      - secrets:/run/secrets:ro
    ports:
      - 127.0.0.1:${GRAFANA_PORT:-3001}:3000 # leave host port 3000 free for your server
    depends_on: [prometheus]
    healthcheck:
      <<: *health
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:3000/api/health"]
    mem_limit: 768m

volumes:
  secrets:
  klatch1-data:
  klatch2-data:
  klatch3-data:
  prometheus-data:
  grafana-data:
