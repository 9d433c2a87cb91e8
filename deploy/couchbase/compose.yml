# Couchbase as the store of the nodes in docker-compose.yml. See docs/operations/docker.md.
#
#   docker compose -f docker-compose.yml -f deploy/couchbase/compose.yml up

x-klatch: &klatch
  environment:
    # Without the port, a node would first wait for a DNS SRV lookup, which Docker forwards to the host's name server.
    KLATCH_STORE: couchbase://couchbase:11210/${BUCKET:-klatch}?scope=klatch&collection=records&durability=${DURABILITY:-full}
    KLATCH_STORE_USER: klatch
    KLATCH_STORE_PASSWORD_FILE: /run/secrets/store_password
  depends_on:
    couchbase-init:
      condition: service_completed_successfully

services:
  klatch1: *klatch
  klatch2: *klatch
  klatch3: *klatch
  klatch-extra: *klatch

  couchbase:
    image: ${COUCHBASE_IMAGE:-couchbase:community-7.6.2}
    volumes:
      - couchbase-data:/opt/couchbase/var
    ports:
      - 127.0.0.1:${COUCHBASE_CONSOLE_PORT:-8091}:8091
    healthcheck: # the image promises no HTTP client; couchbase-init waits for the bucket
      test: ["CMD", "bash", "-c", ": </dev/tcp/127.0.0.1/8091"]
      interval: 5s
      timeout: 3s
      start_period: 120s
      retries: 3
    mem_limit: ${COUCHBASE_MEMORY_LIMIT:-4g}
    logging: &logging
      driver: json-file
      options: {max-size: 10m, max-file: "3"}
    stop_grace_period: 60s
    restart: unless-stopped

  # Runs once on every "up" and creates whatever is missing.
  couchbase-init:
    image: curlimages/curl:8.11.1
    entrypoint: ["/bin/sh", "/init.sh"]
    user: "65532:65532" # the owner of the secrets
    environment:
      COUCHBASE_URL: http://couchbase:8091
      no_proxy: couchbase # Docker may set a proxy in all containers
      BUCKET: ${BUCKET:-klatch}
      SCOPE: klatch
      COLLECTION: records
      STORE_USER: klatch
      ADMIN_USER: Administrator
      ADMIN_PASSWORD_FILE: /run/secrets/couchbase_admin_password
      STORE_PASSWORD_FILE: /run/secrets/store_password
      MEMORY_MB: ${COUCHBASE_MEMORY_MB:-512}
      BUCKET_MB: ${BUCKET_MB:-256}
      REPLICAS: ${REPLICAS:-0}
    volumes:
      - ./deploy/couchbase/init.sh:/init.sh:ro
      - secrets:/run/secrets:ro
    tmpfs: ["/tmp:uid=65532,gid=65532"]
    depends_on:
      couchbase:
        condition: service_started
      klatch-init:
        condition: service_completed_successfully
    mem_limit: 64m
    logging: *logging
    restart: "no"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

volumes:
  couchbase-data:
