# Alerting rules for klatch. See docs/operations/monitoring.md#alerts for what each alert means and how to respond.
#
# The target labels cluster, namespace and job together identify a klatch cluster; the first two may be missing. Every
# aggregation must keep all three, or a healthy cluster would hide the failure of another one.
groups:
  - name: klatch
    rules:
      # All other rules depend on node metrics, so none of them fires when no node is scraped. With service discovery,
      # the "up" series disappears along with the nodes, so the rule looks for the clusters of the last hour. absent()
      # covers a job that has had no target for longer.
      - alert: KlatchAllNodesDown
        expr: >
          max by (cluster, namespace, job) (max_over_time(up{job="klatch"}[1h]))
          unless max by (cluster, namespace, job) (up{job="klatch"}) == 1
          or on (job) absent(up{job="klatch"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape any klatch node."
          runbook: docs/operations/monitoring.md#klatchallnodesdown

      - alert: KlatchTargetDown
        expr: up{job="klatch"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}, so no other alert covers it."
          runbook: docs/operations/monitoring.md#klatchtargetdown

      # Load balancers send no requests in this state, so KlatchHighErrorRate does not fire.
      - alert: KlatchNoNodeReady
        expr: max by (cluster, namespace, job) (klatch_ready) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No klatch node is ready."
          runbook: docs/operations/monitoring.md#klatchnonodeready

      # A node that starts without a quorum reports store-waiting. A node merely partitioned from the leader is not an
      # outage.
      - alert: KlatchNoQuorum
        expr: >
          max by (cluster, namespace, job) (klatch_problem{problem=~"no-quorum|store-waiting"}) == 1
          unless max by (cluster, namespace, job) (klatch_store_leader) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The embedded store has no quorum: all writes fail."
          runbook: docs/operations/monitoring.md#klatchnoquorum

      - alert: KlatchNodeDown
        expr: max by (cluster, namespace, job) (klatch_cluster_members{state="failed"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes have crashed or are partitioned."
          runbook: docs/operations/monitoring.md#klatchnodedown

      - alert: KlatchNodeCrashLooping
        expr: changes(process_start_time_seconds{job="klatch"}[15m]) >= 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times again within 15 minutes."
          runbook: docs/operations/monitoring.md#klatchnodecrashlooping

      - alert: KlatchStoreWritesFailing
        expr: klatch_problem{problem=~"store-down|store-read-only|store-full"} == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has the problem {{ $labels.problem }}: changes of sessions are refused."
          runbook: docs/operations/monitoring.md#klatchstorewritesfailing

      - alert: KlatchStorePartlyUnavailable
        expr: max by (cluster, namespace, job) (klatch_problem{problem="store-partial"}) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Some sessions fail: a Couchbase server is down or full, or replicas are missing. klatch status says whether to fail over, free memory or rebalance."
          runbook: docs/operations/monitoring.md#klatchstorepartlyunavailable

      - alert: KlatchPropagationSlow
        expr: >
          rate(klatch_bus_bypass_seconds_total[5m]) > 0.1
          or histogram_quantile(0.99, rate(klatch_bus_propagation_seconds_bucket[5m])) > 0.25
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} receives invalidations late, and so reads the store more often."
          runbook: docs/operations/monitoring.md#klatchpropagationslow

      - alert: KlatchHighErrorRate
        expr: >
          sum by (cluster, namespace, job, listener) (rate(klatch_http_requests_total{code="5xx"}[5m]))
          / sum by (cluster, namespace, job, listener) (rate(klatch_http_requests_total[5m])) > 0.05
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to the listener {{ $labels.listener }} fail."
          runbook: docs/operations/monitoring.md#klatchhigherrorrate

      - alert: KlatchHighLockContention
        expr: >
          sum by (cluster, namespace, job, instance) (rate(klatch_lock_wait_duration_seconds_sum[5m])) > 5
          or sum by (cluster, namespace, job, instance) (rate(klatch_locks_total{event="refused"}[5m])) > 0.1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Requests to {{ $labels.instance }} wait long for locked sessions."
          runbook: docs/operations/monitoring.md#klatchhighlockcontention

      # Compares the last 15 minutes with the last day, for tenants with at least one request per second.
      - alert: KlatchLowCacheHitRate
        expr: >
          sum by (cluster, namespace, job, tenant) (rate(klatch_http_cache_hits_total[15m])) / (
            sum by (cluster, namespace, job, tenant) (rate(klatch_http_cache_hits_total[15m]))
            + sum by (cluster, namespace, job, tenant) (rate(klatch_http_cache_misses_total[15m])) > 1
          ) < 0.7 * sum by (cluster, namespace, job, tenant) (rate(klatch_http_cache_hits_total[1d])) / (
            sum by (cluster, namespace, job, tenant) (rate(klatch_http_cache_hits_total[1d]))
            + sum by (cluster, namespace, job, tenant) (rate(klatch_http_cache_misses_total[1d]))
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The cache serves only {{ $value | humanizePercentage }} of the requests to the tenant {{ $labels.tenant }}, far less than in the last day."
          runbook: docs/operations/monitoring.md#klatchlowcachehitrate

      - alert: KlatchLowDiskSpace
        expr: klatch_problem{problem="disk-low"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of the store is nearly full on {{ $labels.instance }}."
          runbook: docs/operations/monitoring.md#klatchlowdiskspace

      - alert: KlatchBackupStale
        expr: time() - klatch_backup_last_success_timestamp_seconds > 2 * klatch_backup_interval_seconds
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no scheduled backup from the last two intervals."
          runbook: docs/operations/monitoring.md#klatchbackupstale

      - alert: KlatchCertificateExpiring
        expr: klatch_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The certificate {{ $labels.file }} of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}."
          runbook: docs/operations/monitoring.md#klatchcertificateexpiring

      - alert: KlatchProblem
        expr: klatch_problem{problem!~"store-down|store-partial|store-read-only|store-full|disk-low"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has the problem {{ $labels.problem }}."
          runbook: docs/operations/monitoring.md#klatchproblem
