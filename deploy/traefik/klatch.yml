# Routes for traefik.yml. Traefik reloads this file when it changes.
http:
  routers:
    sticky: &router
      entryPoints: [sticky]
      service: sticky
      rule: "!Method(`PURGE`) && !Method(`TRACE`) && !Method(`CONNECT`)"
      middlewares: [outside, retry]
    nonsticky:
      <<: *router
      entryPoints: [nonsticky]
      service: nonsticky

  services:
    nonsticky:
      loadBalancer: &nodes
        servers:
          - url: http://web1:8080
          - url: http://web2:8080
          - url: http://web3:8080
        healthCheck: {path: /readyz, interval: 250ms, timeout: 2s}
    sticky:
      loadBalancer:
        <<: *nodes
        sticky:
          cookie: {name: klatch-server, httpOnly: true, sameSite: lax}

  middlewares:
    # Traefik retries only unsent requests. A sticky request keeps going to the same server until its health check
    # fails, so the retries must outlast that.
    retry:
      retry: {attempts: 8, initialInterval: 100ms}
    # Strip headers that clients could spoof. Add any others that your application trusts. Traefik sets X-Forwarded-*
    # and X-Real-IP itself.
    outside:
      headers:
        customRequestHeaders:
          Klatch-Session: ""
          Klatch-Tenant: ""
          Forwarded: ""
          X-Original-URL: ""
          X-Rewrite-URL: ""
          Client-IP: ""
          X-Client-IP: ""
          True-Client-IP: ""
          CF-Connecting-IP: ""
          Client-Cert: ""
          X-Client-Cert: ""
          Remote-User: ""
          X-Remote-User: ""
          X-Forwarded-User: ""
          X-Forwarded-Email: ""
          X-Forwarded-Groups: ""
          X-Forwarded-Preferred-Username: ""
          X-Forwarded-Access-Token: ""
          X-Forwarded-Client-Cert: ""
          X-Auth-Request-User: ""
          X-Auth-Request-Email: ""
          Remote-Email: ""
          Remote-Groups: ""
          Remote-Name: ""
          Proxy: ""
