# Provisions the klatch.json dashboard mounted by docker-compose.yml.
apiVersion: 1
providers:
  - name: klatch
    type: file
    options:
      path: /etc/grafana/dashboards
