# Tells Grafana where docker-compose.yml has mounted klatch.json.
apiVersion: 1
providers:
  - name: klatch
    type: file
    options:
      path: /etc/grafana/dashboards
