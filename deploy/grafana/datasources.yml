# Provisions the Prometheus service in docker-compose.yml as a data source.
apiVersion: 1
datasources:
  - name: Prometheus
    uid: prometheus
    type: prometheus
    access: proxy
    url: http://prometheus:9090
    isDefault: true
    jsonData:
      timeInterval: 5s # matches scrape_interval in prometheus.yml
