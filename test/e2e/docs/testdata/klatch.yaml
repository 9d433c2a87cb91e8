proxy.listen: "{address}"
origin.url: "http://{origin}"
origin.timeout: 2s
probe-prefix: /.klatch
trusted-proxies: [127.0.0.1]
purge-from: [127.0.0.1]
cache:
  max-object-bytes: 32MiB
rules:
  - preset: tracking
  - match: {cookie: cart}
    bypass: true
  - ignore-no-cache: true
  - match: {path: /idle/*}
    origin: ["http://{idle}"]
  - match: {path: /busy/*}
    origin: ["http://{busy}", "http://{origin}"]
  - match: {path: /down/*}
    origin: ["http://{down}", "http://{origin}"]
