# Configuration for this klatch node. See "man klatch-serve" for all settings. Commented-out settings are examples.
# docs/operations/production.md has a complete configuration for three machines.
#
#   klatch check config --config /etc/klatch/klatch.yaml    validates this file
#   systemctl restart klatch                                applies changes

# Storage for sessions, documents and tenants. SQLite serves one machine; for several, see the next section.
store.url: sqlite:/var/lib/klatch/sqlite/klatch.db

# Keys for encrypting records at rest. Read docs/operations/security.md before setting this.
#store.key-file: /etc/klatch/store.key

# --- Several machines, without a database -----------------------------------------------------------------------------
# On every machine, replace the store above with the next two lines. Before starting the nodes, run this on one machine:
#   sudo -u klatch klatch init /var/lib/klatch
# Then copy /var/lib/klatch/secret to the others; it must be owned by the klatch user. Open TCP and UDP port 7946
# between the machines.
#store.url: cluster:/var/lib/klatch
#join: [web1, web2, web3]

# This node's name, which must be unique in the cluster. Defaults to the hostname.
#name: web1

# --- Addresses --------------------------------------------------------------------------------------------------------
# The application API. By default it accepts only local connections. Remote clients need api-tokens and TLS.
#http: 0.0.0.0:7070

# The admin API and Prometheus metrics.
#admin: 127.0.0.1:7071

# A caching proxy in front of your server.
#proxy.listen: 0.0.0.0:8080
#origin.url: http://127.0.0.1:3000
# Load balancers in front of the proxy that are trusted to report client addresses.
#trusted-proxies: [10.0.0.10, 10.0.0.11]

# A Redis-compatible port for applications that keep sessions or caches in Redis.
#redis.listen: 127.0.0.1:6380

# --- Security ---------------------------------------------------------------------------------------------------------
# API tokens. This command creates the file and a token for the application "shop":
#   sudo -u klatch klatch token new shop --scope write --append-to /var/lib/klatch/tokens > shop.token
#api-tokens: /var/lib/klatch/tokens

# The TLS certificate and key. They are reloaded when the files change. To create them, on a machine that is no node:
#   klatch init --ca-dir ca --certs-dir certs --cert web1 --cert web2 --cert web3
#tls.cert: /etc/klatch/tls.pem
#tls.key: /etc/klatch/tls.key

# --- Sessions ---------------------------------------------------------------------------------------------------------
# Idle timeout, only for direct API calls: the clients for Java, Node.js and Python send their framework's timeout.
#session.idle: 30m

# While space is scarce, a guest who never returns expires after ten minutes, or after this timeout if it is shorter.
#session.first-idle: 24h

# Absolute timeout of new sessions, after which one expires even if it is in use.
#session.absolute: never

# --- Memory -----------------------------------------------------------------------------------------------------------
# The node sizes all caches and buffers from this. Default: 75 % of the cgroup limit, or half of the machine's memory.
#memory: 1GiB

# --- Operation --------------------------------------------------------------------------------------------------------
# How long a stopping node keeps serving so that load balancers notice. Must exceed two health check intervals.
#drain-grace: 3s

# Minimum log level: debug, info, warn or error.
#log.level: info
