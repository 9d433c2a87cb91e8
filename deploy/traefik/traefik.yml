# Traefik 3 before a klatch cluster: port 8001 is sticky, port 8002 is not. Put in your addresses, here and in klatch.yml, and copy both
# files to /etc/traefik. Name the address of Traefik in --trusted-proxies of the nodes. docs/how-to/high-availability.md compares the load balancers.
global:
  checkNewVersion: false
  sendAnonymousUsage: false

entryPoints:
  sticky:
    address: 127.0.0.1:8001
  nonsticky:
    address: 127.0.0.1:8002

serversTransport:
  forwardingTimeouts:
    dialTimeout: 2s

providers:
  file:
    filename: /etc/traefik/klatch.yml
