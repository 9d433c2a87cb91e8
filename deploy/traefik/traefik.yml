# Traefik 3 in front of a klatch cluster. Port 8001 is sticky; port 8002 is not. Fill in your addresses here and in
# klatch.yml, copy both files to /etc/traefik, and add Traefik's address to the nodes' --trusted-proxies. See
# docs/operations/production.md for a comparison of load balancers.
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
