# Three klatch nodes, which keep the data themselves, as caching proxies before your server, behind HAProxy, watched by Prometheus and Grafana.
# docs/deploy.md explains it. deploy/couchbase/compose.yml adds Couchbase as the store.
#
#   make secrets && cp .env.example .env && docker compose up -d --build
#
# Traffic between containers is HTTP without TLS: --insecure=http waives that, and only that; the tokens of the API and the secret of
# the cluster are set. What is published is published on BIND, the loopback of this machine.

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

x-klatch: &klatch
  <<: *service
  image: klatch:${KLATCH_VERSION:-dev}
  build:
    context: .
    args:
      VERSION: ${KLATCH_VERSION:-dev}
  environment: &klatch-environment
    KLATCH_HTTP: 0.0.0.0:7070
    KLATCH_ADMIN: 0.0.0.0:7071
    KLATCH_PROXY: 0.0.0.0:8080
    KLATCH_ORIGIN: ${ORIGIN:-http://host.docker.internal:3000}
    KLATCH_TRUSTED_PROXIES: ${SUBNET:-172.30.7.0/24} # HAProxy, which says who the client is
    # Bound to all addresses, a node tells its peers the container's private one.
    KLATCH_GOSSIP: 0.0.0.0:7946
    KLATCH_JOIN: klatch:7946
    KLATCH_STORE: cluster:/var/lib/klatch
    KLATCH_STORE_VOTERS: 3 # the data is on three nodes; extra ones use it over the network
    KLATCH_API_TOKENS: /run/secrets/api_tokens
    KLATCH_TOKEN_FILE: /run/secrets/admin_token # for commands that are run beside a node
    KLATCH_SECRET_FILE: /run/secrets/cluster_secret
    KLATCH_INSECURE: http
    KLATCH_DRAIN_GRACE: 3s
    KLATCH_LOG_FORMAT: json
  secrets: [api_tokens, admin_token, cluster_secret]
  depends_on:
    klatch-init:
      condition: service_completed_successfully
  extra_hosts: ["host.docker.internal:host-gateway"] # this machine
  networks:
    default:
      aliases: [klatch] # the name behind which HAProxy, Prometheus and joining nodes find all of them
  healthcheck:
    <<: *health
    test: ["CMD", "/klatch", "health"]
  # More than a drain may take: 3 s until balancers have noticed, 10 s for requests under way, 5 s to leave the cluster.
  stop_grace_period: 30s
  mem_limit: ${NODE_MEMORY:-2g}
  read_only: true

services:
  # Founds the cluster at the first "up", and ends. At each later one it finds a volume that has been in use, and changes nothing. So
  # a node that has lost its volume joins the others.
  klatch-init:
    <<: *klatch
    command: [init, /var/lib/klatch, /nodes/2, /nodes/3]
    environment:
      KLATCH_SECRET_FILE: /run/secrets/cluster_secret
    volumes:
      - klatch1-data:/var/lib/klatch
      - klatch2-data:/nodes/2:ro
      - klatch3-data:/nodes/3:ro
    depends_on: []
    networks: [default]
    healthcheck:
      disable: true
    restart: "no"

  klatch1:
    <<: *klatch
    environment:
      <<: *klatch-environment
      KLATCH_NAME: n1
    volumes: [klatch1-data:/var/lib/klatch]

  klatch2:
    <<: *klatch
    environment:
      <<: *klatch-environment
      KLATCH_NAME: n2
    volumes: [klatch2-data:/var/lib/klatch]

  klatch3:
    <<: *klatch
    environment:
      <<: *klatch-environment
      KLATCH_NAME: n3
    volumes: [klatch3-data:/var/lib/klatch]

  # Nodes beyond the three, named after their containers: docker compose up -d --scale klatch-extra=2
  klatch-extra:
    <<: *klatch
    volumes: [/var/lib/klatch] # each container has its own
    scale: ${KLATCH_EXTRA:-0}

  haproxy:
    <<: *service
    image: haproxy:2.6.23-alpine
    environment:
      STICKY: ":8081"
      NONSTICKY: ":8082"
      NODES: klatch:8080
      DNS: 127.0.0.11:53 # Docker's, the same in every container
    volumes:
      - ./deploy/haproxy/haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro
    ports:
      - ${BIND:-127.0.0.1}:${PORT:-8080}:8082
    depends_on: [klatch1, klatch2, klatch3]
    healthcheck: # HAProxy reaches a node that is ready
      <<: *health
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8082/readyz"]
    mem_limit: 256m
    read_only: true

  prometheus:
    <<: *service
    image: prom/prometheus:v2.53.3
    volumes:
      - ./deploy/prometheus:/etc/prometheus:ro
      - prometheus-data:/prometheus
    secrets: [metrics_token]
    ports:
      - ${BIND:-127.0.0.1}:${PROMETHEUS_PORT:-9090}:9090
    healthcheck:
      <<: *health
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:9090/-/ready"]
    mem_limit: 512m

  grafana:
    <<: *service
    image: grafana/grafana:12.3.3
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/grafana_password
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/klatch.json
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_PLUGINS_PREINSTALL_DISABLED: "true" # the dashboard needs no plug-in
    volumes:
      - ./deploy/grafana/datasources.yml:/etc/grafana/provisioning/datasources/klatch.yml:ro
      - ./deploy/grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/klatch.yml:ro
      - ./deploy/grafana/klatch.json:/etc/grafana/dashboards/klatch.json:ro
      - grafana-data:/var/lib/grafana
    secrets: [grafana_password]
    ports:
      - ${BIND:-127.0.0.1}:${GRAFANA_PORT:-3001}:3000 # 3000 of this machine is for your server
    depends_on: [prometheus]
    healthcheck:
      <<: *health
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:3000/api/health"]
    mem_limit: 768m

networks:
  default:
    ipam:
      config:
        - subnet: ${SUBNET:-172.30.7.0/24}

volumes:
  klatch1-data:
  klatch2-data:
  klatch3-data:
  prometheus-data:
  grafana-data:

secrets:
  api_tokens:
    file: deploy/secrets/api_tokens
  admin_token:
    file: deploy/secrets/admin_token
  metrics_token:
    file: deploy/secrets/metrics_token
  cluster_secret:
    file: deploy/secrets/cluster_secret
  grafana_password:
    file: deploy/secrets/grafana_password
