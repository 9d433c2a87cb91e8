# A shop on two Tomcats, which keep their sessions in three klatch nodes:
#
#   browser -> haproxy -> app (two containers) -> klatch1, klatch2, klatch3
#
#   docker compose up                                                        the shop at http://127.0.0.1:8080
#   APP=examples/express docker compose up                                   on Express; or examples/django, or an image
#   ORIGIN=http://host.docker.internal:3000 APP_SERVERS=0 docker compose up  your server behind the caching proxy
#   docker compose --profile monitoring up                                   with Prometheus and Grafana
#   docker compose -f docker-compose.yml -f deploy/couchbase/compose.yml up  with Couchbase as the store
#   docker compose -f docker-compose.yml -f deploy/tls/compose.yml up        with TLS on the nodes' ports
#
# The APIs always require tokens, and traffic between nodes is always encrypted. docs/operations/docker.md explains this
# file, and .env.example lists its variables.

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
  start_period: 5m # a full embedded store takes minutes to load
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
    # If ORIGIN is set, HAProxy forwards to the caching proxy instead of the application.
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
      aliases: [klatch] # resolves to all nodes, for the application, HAProxy, Prometheus and joining nodes
  healthcheck:
    <<: *health
    test: ["CMD", "/klatch", "health"]
  # Longer than a drain: 3 s for load balancers to notice, 10 s for requests in flight, 5 s to leave the cluster,
  # 30 s to hand over the store.
  stop_grace_period: 60s
  mem_limit: ${NODE_MEMORY:-2g}

services:
  # The application servers: docker compose up -d --scale app=3
  # APP is the name of an image. If Docker has no such image, it builds the directory of that name.
  app:
    <<: *service
    image: ${APP:-examples/tomcat}
    pull_policy: never # a registry may have another image of that name
    build:
      context: .
      dockerfile: ${APP:-examples/tomcat}/Dockerfile
    environment:
      KLATCH_NODES: http://klatch:7070
      KLATCH_TOKEN_FILE: /run/klatch/app_token
    volumes: ["app-secrets:/run/klatch:ro"] # only its token and, with TLS, the CA certificate
    depends_on: [klatch1, klatch2, klatch3]
    cap_drop: [NET_RAW] # not all, because many images start as root and then switch users
    stop_grace_period: 30s
    mem_limit: ${APP_MEMORY:-1g}
    scale: ${APP_SERVERS:-2}

  # Generates missing secrets, bootstraps the cluster, and exits. It runs at each "up" and "restart". If any of the
  # three data volumes has been used, it does not bootstrap, so a node that has lost its volume joins the others.
  klatch-init:
    <<: *image
    build: # only here, because concurrent builds of one tag conflict
      context: .
      args:
        VERSION: ${KLATCH_VERSION:-}
    command: init --secrets-dir /run/secrets --app-dir /run/klatch /var/lib/klatch /nodes/2 /nodes/3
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
      - app-secrets:/run/klatch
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
      APP_PORT: ${APP_PORT:-8080}
      ORIGIN: ${ORIGIN:-}
      http_proxy: "" # Docker may set a proxy in all containers, which the health check must not use
      # For the startup message.
      APP: ${APP:-examples/tomcat}
      PORT: ${PORT:-8080}
      STICKY_PORT: ${STICKY_PORT:-8081}
      API_PORT: ${API_PORT:-7070}
      CONSOLE_PORT: ${CONSOLE_PORT:-7071}
      REDIS_PORT: ${REDIS_PORT:-6380}
    volumes:
      - ./deploy/haproxy:/etc/haproxy:ro
    ports:
      - ${BIND:-127.0.0.1}:${PORT:-8080}:8080
      - ${BIND:-127.0.0.1}:${STICKY_PORT:-8081}:8081
      - 127.0.0.1:${API_PORT:-7070}:7070
      - 127.0.0.1:${CONSOLE_PORT:-7071}:7071
      - 127.0.0.1:${REDIS_PORT:-6380}:6380
    depends_on: [app, klatch1, klatch2, klatch3]
    healthcheck: # healthy once HAProxy can reach the site and a ready node
      <<: *health
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8404"]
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
  app-secrets:
  klatch1-data:
  klatch2-data:
  klatch3-data:
  prometheus-data:
  grafana-data:
