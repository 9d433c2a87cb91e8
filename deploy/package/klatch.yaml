# Settings of this klatch node. "man klatch-serve" lists all of them. A line with one # before it is an example.
#
#   klatch check config --config /etc/klatch/klatch.yaml    says what is wrong
#   systemctl restart klatch                                uses the new settings

# Where sessions, documents and tenants are. A file is for one machine. For several machines, see the next part.
store: sqlite:/var/lib/klatch/sqlite/klatch.db

# Keys that encrypt the records in the store. See docs/how-to/security.md before you set it.
#store-key-file: /etc/klatch/store.key

# --- Several machines, without a database -----------------------------------------------------------------------------
# Replace the store above by the next two lines, the same on each machine. Before you start the nodes, run on one machine:
#   sudo -u klatch klatch init /var/lib/klatch
# and copy the file /var/lib/klatch/secret to the others. The user klatch must own it. Let the machines reach each other at port 7946, by TCP
# and UDP.
#store: cluster:/var/lib/klatch
#join: [web1, web2, web3]

# The name of this node. Each node needs another one. Without this line it is the name of the machine.
#name: web1

# --- Addresses --------------------------------------------------------------------------------------------------------
# The API for your applications. Without this line, only programs on this machine can use it. Other machines need api-tokens and TLS.
#http: 0.0.0.0:7070

# The API for operators, and the metrics for Prometheus.
#admin: 127.0.0.1:7071

# A caching proxy before your server.
#proxy: 0.0.0.0:8080
#origin: http://127.0.0.1:3000
# The load balancers in front of the proxy. They tell it the addresses of clients.
#trusted-proxies: [10.0.0.10, 10.0.0.11]

# A port for applications that keep their sessions or their cache in Redis.
#redis: 127.0.0.1:6380

# --- Security ---------------------------------------------------------------------------------------------------------
# The callers of the API. This makes the file, and a token for the program "shop":
#   sudo -u klatch klatch token new shop --scope write --append-to /var/lib/klatch/tokens > shop.token
#api-tokens: /var/lib/klatch/tokens

# The certificate and its key. The node reads them again when they change.
#tls-cert: /etc/klatch/tls.pem
#tls-key: /etc/klatch/tls.key

# --- Sessions ---------------------------------------------------------------------------------------------------------
# The time after which an unused session ends. For a visitor who has not come back yet, it is first-idle.
#session.idle: 30m
#session.first-idle: 10m

# The time after which a session ends even if it is in use.
#session.absolute: never

# --- Memory -----------------------------------------------------------------------------------------------------------
# For copies of sessions and documents, and for cached responses.
#near.max-bytes: 256MiB
#cache.max-bytes: 256MiB

# --- Operation --------------------------------------------------------------------------------------------------------
# The time for which a node that stops still serves, until load balancers have noticed. It must be longer than two of their checks.
#drain-grace: 3s

# The lowest level that is logged: debug, info, warn or error.
#log-level: info
