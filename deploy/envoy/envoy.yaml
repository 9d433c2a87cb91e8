# Envoy in front of a klatch cluster. Port 8001 is sticky; port 8002 is not. Fill in your addresses, copy the file to
# /etc/envoy, and add Envoy's address to the nodes' --trusted-proxies. See docs/operations/production.md for a
# comparison of load balancers.
#
# Do not check a page instead of /readyz: checks send no cookie, so each could create a session.
# An empty static file of that name will do. See docs/operations/production.md#health-checks.
#
# This file has never been run. Test it first with: make e2e RUN=Envoy
static_resources:
  listeners:
    - name: sticky
      address:
        socket_address: {address: 127.0.0.1, port_value: 8001}
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: sticky
                use_remote_address: true
                request_headers_timeout: 10s
                common_http_protocol_options: {headers_with_underscores_action: DROP_HEADER}
                upgrade_configs: [{upgrade_type: websocket}]
                http_filters: &filters
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
                route_config:
                  # Strip headers that clients could spoof. This works BY NAME: klatch passes on any other X-Forwarded-*
                  # or X-Auth-Request-* header from a trusted proxy, so add every one that your application trusts.
                  request_headers_to_remove: &forged
                    - Klatch-Session
                    - Klatch-Tenant
                    - Forwarded
                    - X-Forwarded-Port
                    - X-Forwarded-Prefix
                    - X-Original-URL
                    - X-Rewrite-URL
                    - Proxy
                    - X-Real-IP
                    - Client-IP
                    - X-Client-IP
                    - X-Cluster-Client-IP
                    - True-Client-IP
                    - CF-Connecting-IP
                    - Fastly-Client-IP
                    - X-Envoy-External-Address
                    - Client-Cert
                    - Client-Cert-Chain
                    - X-Client-Cert
                    - X-Forwarded-Client-Cert
                    - X-Forwarded-Tls-Client-Cert
                    - X-Forwarded-Tls-Client-Cert-Info
                    - SSL-Client-Cert
                    - SSL-Client-Verify
                    - SSL-Client-Subject-DN
                    - SSL-Client-Issuer-DN
                    - X-SSL-Cert
                    - X-SSL-Client-Cert
                    - X-SSL-Client-Verify
                    - X-SSL-Client-DN
                    - X-SSL-Client-S-DN
                    - X-SSL-Client-CN
                    - Remote-User
                    - Remote-Email
                    - Remote-Groups
                    - Remote-Name
                    - X-Remote-User
                    - X-Remote-Group
                    - X-Webauth-User
                    - X-Forwarded-User
                    - X-Forwarded-User-Id
                    - X-Forwarded-Username
                    - X-Forwarded-Preferred-Username
                    - X-Forwarded-Email
                    - X-Forwarded-Groups
                    - X-Forwarded-Roles
                    - X-Forwarded-Auth
                    - X-Forwarded-Authorization
                    - X-Forwarded-Token
                    - X-Forwarded-Access-Token
                    - X-Forwarded-Id-Token
                    - X-Forwarded-Refresh-Token
                    - X-Auth-Request-User
                    - X-Auth-Request-Username
                    - X-Auth-Request-Preferred-Username
                    - X-Auth-Request-Email
                    - X-Auth-Request-Groups
                    - X-Auth-Request-Roles
                    - X-Auth-Request-Token
                    - X-Auth-Request-Access-Token
                    - X-Auth-Request-Id-Token
                    - X-Auth-Request-Redirect
                  request_headers_to_add: &forwarded
                    - header: {key: X-Forwarded-For, value: "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"}
                      append_action: OVERWRITE_IF_EXISTS_OR_ADD
                    - header: {key: X-Forwarded-Host, value: "%REQ(:AUTHORITY)%"}
                      append_action: OVERWRITE_IF_EXISTS_OR_ADD
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      # Retry on another server if the connection fails.
                      retry_policy: &retry
                        retry_on: connect-failure
                        num_retries: 3
                        host_selection_retry_max_attempts: 10
                        retry_host_predicate:
                          - name: envoy.retry_host_predicates.previous_hosts
                            typed_config:
                              "@type": type.googleapis.com/envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate
                      routes:
                        - &refused
                          match:
                            prefix: /
                            headers:
                              - name: ":method"
                                string_match: {safe_regex: {regex: "^(.*PURGE.*|BAN.*|.*BAN|EXPLAIN|TRACE)$"}}
                          direct_response: {status: 405}
                        - match: {prefix: /}
                          route:
                            cluster: nodes
                            timeout: 60s
                            # A ttl of 0s produces a session cookie, which lasts until the browser closes.
                            hash_policy: [{cookie: {name: klatch-server, path: /, ttl: 0s}}]

    - name: nonsticky
      address:
        socket_address: {address: 127.0.0.1, port_value: 8002}
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: nonsticky
                use_remote_address: true
                request_headers_timeout: 10s
                common_http_protocol_options: {headers_with_underscores_action: DROP_HEADER}
                upgrade_configs: [{upgrade_type: websocket}]
                http_filters: *filters
                route_config:
                  request_headers_to_remove: *forged
                  request_headers_to_add: *forwarded
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      retry_policy: *retry
                      routes:
                        - *refused
                        - match: {prefix: /}
                          route: {cluster: nodes, timeout: 60s}

  clusters:
    - name: nodes
      type: STRICT_DNS
      dns_lookup_family: V4_PREFERRED
      connect_timeout: 2s
      lb_policy: RING_HASH # a request without a hash_policy goes to a random server
      common_lb_config:
        # Route to unready hosts only when none is ready. By default, Envoy does so once half are down.
        healthy_panic_threshold: {value: 1}
      circuit_breakers:
        thresholds: [{max_retries: 1024}] # the default allows only three concurrent retries
      health_checks:
        - http_health_check: {path: /readyz}
          interval: 0.25s
          no_traffic_interval: 0.25s
          timeout: 2s
          healthy_threshold: 1
          unhealthy_threshold: 1
      load_assignment:
        cluster_name: nodes
        endpoints:
          - lb_endpoints:
              - endpoint: {address: {socket_address: {address: web1, port_value: 8080}}}
              - endpoint: {address: {socket_address: {address: web2, port_value: 8080}}}
              - endpoint: {address: {socket_address: {address: web3, port_value: 8080}}}
