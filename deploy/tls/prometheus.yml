# deploy/prometheus/prometheus.yml for nodes with TLS.
global:
  scrape_interval: 5s
  scrape_timeout: 4s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: klatch
    metrics_path: /metrics
    scheme: https
    tls_config: {ca_file: /run/certs/ca.pem, server_name: klatch}
    authorization:
      type: Bearer
      credentials_file: /run/secrets/metrics_token
    dns_sd_configs:
      - names: [klatch]
        type: A
        port: 7071
        refresh_interval: 5s

  - job_name: prometheus
    static_configs:
      - targets: ["localhost:9090"]
