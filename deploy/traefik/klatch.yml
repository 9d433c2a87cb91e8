# Routes for traefik.yml. Traefik reloads this file when it changes.
#
# Do not check a page instead of /readyz: checks send no cookie, so each could create a session.
# An empty static file of that name will do. See docs/operations/production.md#health-checks.
http:
  routers:
    sticky: &router
      entryPoints: [sticky]
      service: sticky
      # Traefik cannot match methods by pattern. These are all that klatch accepts from purge-from.
      rule: >-
        !Method(`PURGE`) && !Method(`SOFTPURGE`) && !Method(`PURGEKEYS`) && !Method(`PURGETAGS`) && !Method(`BAN`) &&
        !Method(`EXPLAIN`) && !Method(`TRACE`) && !Method(`CONNECT`)
      middlewares: [outside, retry]
    nonsticky:
      <<: *router
      entryPoints: [nonsticky]
      service: nonsticky

  services:
    # When no server is ready, those that are not draining still serve the requests that need no session.
    nonsticky:
      failover: {service: nonsticky-ready, fallback: fallback}
    sticky:
      failover: {service: sticky-ready, fallback: fallback}
    nonsticky-ready:
      loadBalancer: &nodes
        servers:
          - url: http://web1:8080
          - url: http://web2:8080
          - url: http://web3:8080
        healthCheck: {path: /readyz, interval: 250ms, timeout: 2s}
    sticky-ready:
      loadBalancer:
        <<: *nodes
        sticky:
          cookie: {name: klatch-server, httpOnly: true, sameSite: lax}
    fallback:
      loadBalancer:
        <<: *nodes
        # Checks wait behind busy workers. When all servers are that busy, requests should wait too, rather than fail.
        healthCheck: {path: "/readyz?fallback", interval: 250ms, timeout: 15s}

  middlewares:
    # Traefik retries only unsent requests. A sticky request keeps going to the same server until its health check
    # fails, so the retries must outlast that.
    retry:
      retry: {attempts: 8, initialInterval: 100ms}
    # Strip headers that clients could spoof. This works BY NAME: klatch passes on any other X-Forwarded-* or
    # X-Auth-Request-* header from a trusted proxy, so add every one that your application trusts. Add its spellings
    # with underscores too, which PHP and WSGI treat alike. Traefik sets X-Forwarded-For, -Host, -Port, -Proto and
    # X-Real-IP itself.
    outside:
      headers:
        customRequestHeaders:
          Klatch-Session: ""
          Klatch-Tenant: ""
          Forwarded: ""
          X-Forwarded-Prefix: ""
          X-Original-URL: ""
          X-Rewrite-URL: ""
          Proxy: ""
          Client-IP: ""
          X-Client-IP: ""
          X-Cluster-Client-IP: ""
          True-Client-IP: ""
          CF-Connecting-IP: ""
          Fastly-Client-IP: ""
          X-Envoy-External-Address: ""
          Client-Cert: ""
          Client-Cert-Chain: ""
          X-Client-Cert: ""
          X-Forwarded-Client-Cert: ""
          X-Forwarded-Tls-Client-Cert: ""
          X-Forwarded-Tls-Client-Cert-Info: ""
          SSL-Client-Cert: ""
          SSL-Client-Verify: ""
          SSL-Client-Subject-DN: ""
          SSL-Client-Issuer-DN: ""
          X-SSL-Cert: ""
          X-SSL-Client-Cert: ""
          X-SSL-Client-Verify: ""
          X-SSL-Client-DN: ""
          X-SSL-Client-S-DN: ""
          X-SSL-Client-CN: ""
          Remote-User: ""
          Remote-Email: ""
          Remote-Groups: ""
          Remote-Name: ""
          X-Remote-User: ""
          X-Remote-Group: ""
          X-Webauth-User: ""
          X-Forwarded-User: ""
          X-Forwarded-User-Id: ""
          X-Forwarded-Username: ""
          X-Forwarded-Preferred-Username: ""
          X-Forwarded-Email: ""
          X-Forwarded-Groups: ""
          X-Forwarded-Roles: ""
          X-Forwarded-Auth: ""
          X-Forwarded-Authorization: ""
          X-Forwarded-Token: ""
          X-Forwarded-Access-Token: ""
          X-Forwarded-Id-Token: ""
          X-Forwarded-Refresh-Token: ""
          X-Auth-Request-User: ""
          X-Auth-Request-Username: ""
          X-Auth-Request-Preferred-Username: ""
          X-Auth-Request-Email: ""
          X-Auth-Request-Groups: ""
          X-Auth-Request-Roles: ""
          X-Auth-Request-Token: ""
          X-Auth-Request-Access-Token: ""
          X-Auth-Request-Id-Token: ""
          X-Auth-Request-Redirect: ""
          Remote_User: ""
          Remote_Email: ""
          Remote_Groups: ""
          Remote_Name: ""
