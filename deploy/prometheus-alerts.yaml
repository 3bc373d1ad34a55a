# Alerts of a Flotilla cluster for Prometheus 2.x and later. Load them with
#   rule_files: [prometheus-alerts.yaml]
# They expect one scrape job for each cluster, with "flotilla" in its name. docs/reference/metrics.md lists the metrics.
# The Debian package has these pages in /usr/share/doc/flotilla.
groups:
  - name: flotilla
    rules:
      # Routers have no shards, so they do not hide an outage. A job that has only routers raises this if none of them answers.
      - alert: FlotillaClusterDown
        expr: >-
          max by (job) (up{job=~".*flotilla.*"}) == 0
          or (group by (job) (up) and group by (job) (max_over_time(flotilla_shard_has_leader[1d]))
          unless group by (job) (flotilla_shard_has_leader))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "All nodes of {{ $labels.job }} are down, or Prometheus can't reach them"
          description: "Run flotilla status. Start the nodes, or check the Prometheus targets for scrape errors (docs/operate/on-call.md)."

      # This alert also fires for one day after you decommission a cluster.
      - alert: FlotillaTargetsMissing
        expr: >-
          (group by (job) (max_over_time(up{job=~".*flotilla.*"}[1d])) unless group by (job) (up{job=~".*flotilla.*"}))
          or on () absent(up{job=~".*flotilla.*"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus has no targets for Flotilla {{ $labels.job }}"
          description: "Service discovery finds no nodes. Check the machines or pods, and the scrape configuration (docs/operate/monitor.md)."

      - alert: FlotillaNodeDown
        expr: up{job=~".*flotilla.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is down or unreachable"
          description: "Restart the node, which then catches up automatically. If its disk is lost, see docs/operate/troubleshoot.md."

      - alert: FlotillaNoLeader
        expr: max by (job, shard) (flotilla_shard_has_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Shard {{ $labels.shard }} has no leader and cannot accept writes"
          description: "Run flotilla status. Start the nodes that are down, or fix the network between the nodes."

      - alert: FlotillaMajorityLost
        expr: max by (job, shard) (flotilla_shard_voters_alive - floor(flotilla_shard_voters / 2)) < 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Shard {{ $labels.shard }} has lost its quorum: no majority of its replicas is reachable"
          description: "Start the nodes that are down. If they are permanently lost, rebuild from the rest with flotilla recover."

      - alert: FlotillaSlotsWithoutOwner
        expr: max by (job) (flotilla_slots_without_owner) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} slots of {{ $labels.job }} have no owner, so their keys are unavailable"
          description: "Run flotilla status, which names the slots. If all nodes reach each other, run flotilla recover --all-shards."

      - alert: FlotillaOneFailureFromMajorityLoss
        expr: >-
          max by (job, shard) (flotilla_shard_voters_alive - floor(flotilla_shard_voters / 2)) == 1
          and max by (job, shard) (flotilla_shard_voters) > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.shard }} will lose its quorum if one more node fails"
          description: "Run flotilla status, and start the node that is down. Replace it only if it is permanently lost."

      # Longer than --replace-after, so that the cluster can first repair itself.
      - alert: FlotillaShardsUnderReplicated
        expr: max by (job) (flotilla_shards_under_replicated) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} shards of {{ $labels.job }} have fewer healthy replicas than configured"
          description: "Run flotilla status. Start the nodes that are down, free up disk space, or add a node (docs/operate/zones.md)."

      # Only for clusters with three zones. This alert also fires for one day after you remove a zone on purpose.
      - alert: FlotillaZoneToleranceLost
        expr: >-
          max by (job) (flotilla_shards_without_zone_tolerance) > 0
          and max by (job) (max_over_time(flotilla_zones[1d])) >= 3
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} shards of {{ $labels.job }} would not survive the loss of a zone"
          description: "Run flotilla status: it names the zone that needs a node or more capacity (docs/operate/zones.md)."

      - alert: FlotillaReplicasDiffer
        expr: max by (job, shard) (flotilla_shard_replicas_differ) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Shard {{ $labels.shard }} rejects writes, because its replicas hold different data"
          description: "Do not restart any node yet. Run flotilla status, export both sides, and choose one (docs/operate/troubleshoot.md)."

      # Longer than --replace-after, so that the cluster can first replace a dead node by itself.
      - alert: FlotillaSeriousProblem
        expr: max by (job) (flotilla_problems{level="bad"}) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has a persistent failure, such as a dead node or a stuck transaction"
          description: "Run flotilla status, which lists each problem and the command that fixes it."

      - alert: FlotillaProblem
        expr: max by (job, level) (flotilla_problems) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has a problem, such as overload or an under-replicated shard"
          description: "Run flotilla status, which lists each problem and the command that fixes it."

      - alert: FlotillaNodeStalled
        expr: flotilla_node_stalled == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is stalled and not ready"
          description: "Run flotilla status to find the cause. The node resumes once it is fixed (docs/operate/troubleshoot.md)."

      - alert: FlotillaClocksDiffer
        expr: abs(flotilla_clock_ahead_seconds) > 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.instance }} and {{ $labels.node }} differ by {{ $value | humanizeDuration }}"
          description: "Run flotilla status to see which clock is wrong, and enable NTP on that machine (timedatectl set-ntp true)."

      - alert: FlotillaMemoryHigh
        expr: flotilla_memory_used_bytes / flotilla_memory_budget_bytes > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its working memory"
          description: "At 95 % the node rejects new records. Give it more memory, or finish a pending upgrade (docs/operate/plan.md)."

      - alert: FlotillaMemoryFull
        expr: flotilla_memory_used_bytes / flotilla_memory_budget_bytes > 0.95
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} rejects new records, because its working memory is full"
          description: "Restart the node with more memory (--memory), or finish a pending upgrade (docs/operate/plan.md)."

      - alert: FlotillaDiskNearlyFull
        expr: flotilla_disk_free_bytes < flotilla_disk_reserve_bytes + 3 * clamp_max(flotilla_disk_reserve_bytes, 1073741824)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B left"
          description: "Free up space on the node's data disk, or enlarge it. Below flotilla_disk_reserve_bytes the node rejects writes."

      - alert: FlotillaDiskFull
        expr: flotilla_disk_low == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} rejects writes, because its disk is full"
          description: "Free up space on the node's data disk, or raise its disk quota. Writes then resume automatically."

      - alert: FlotillaQuotaNearlyFull
        expr: max by (job, prefix) (flotilla_quota_used_bytes{policy="refuse"} / flotilla_quota_limit_bytes{policy="refuse"}) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A shard uses {{ $value | humanizePercentage }} of its share of the quota for {{ $labels.prefix }}"
          description: "At 100 % the shard rejects writes that add data. Delete records, or raise the quota with flotilla quota set."

      - alert: FlotillaQuotaRefuses
        expr: sum by (job, prefix) (rate(flotilla_quota_refused_total[5m])) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Writes are rejected, because the quota for {{ $labels.prefix }} is full"
          description: "Run flotilla status. Delete records, or raise the quota with flotilla quota set (docs/operate/quotas.md)."

      - alert: FlotillaSlowSyncs
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(flotilla_wal_sync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 fsync latency on {{ $labels.instance }} is over 100 ms, which slows down writes"
          description: "Check whether the disk is failing or busy with other load, or move the data directory to a faster disk."

      - alert: FlotillaErrors
        expr: >-
          sum by (job, instance) (rate(flotilla_http_requests_total{code=~"429|5..", route!="/readyz"}[5m]))
          / sum by (job, instance) (rate(flotilla_http_requests_total{route!="/readyz"}[5m])) > 0.01
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} answers {{ $value | humanizePercentage }} of its requests with 429 or 5xx"
          description: "See the code and detail in the responses (docs/reference/errors.md). For status 500, read the node's log."

      - alert: FlotillaRedisErrors
        expr: >-
          sum by (job, instance) (rate(flotilla_redis_errors_total{error=~"CLUSTERDOWN|MISCONF|NOREPLICAS|OOM|TRYAGAIN|UNAVAILABLE|UNCERTAIN"}[5m]))
          / sum by (job, instance) (rate(flotilla_redis_commands_total[5m])) > 0.01
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} fails {{ $value | humanizePercentage }} of its Redis commands"
          description: "INFO errorstats lists the errors, docs/reference/errors.md explains them, and flotilla status shows the cause."

      - alert: FlotillaRedisSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(flotilla_redis_command_duration_seconds_bucket{kind!="other"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 latency of Redis commands on {{ $labels.instance }} is over 500 ms"
          description: "INFO commandstats shows the slow commands. Check for a slow disk or a busy node, or add nodes and shards."

      - alert: FlotillaRedisConnectionsHigh
        expr: sum by (job, instance) (flotilla_redis_connections) / sum by (job, instance) (flotilla_redis_connections_limit) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is at {{ $value | humanizePercentage }} of its Redis connection limit"
          description: "CLIENT LIST shows the clients. Close idle connections, raise ulimit -n, or spread the clients over more nodes."

      # For a backup every night, with two hours to spare.
      - alert: FlotillaBackupMissing
        expr: time() - (max by (job) (flotilla_last_backup_timestamp_seconds) > 0) > 26 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old"
          description: "Read the log of the job that runs flotilla backup, and run it again (docs/operate/backup.md)."

      - alert: FlotillaNeverBackedUp
        expr: max by (job) (flotilla_last_backup_timestamp_seconds) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has no record of any backup"
          description: "Run flotilla backup now, and then every night (docs/operate/backup.md)."

      - alert: FlotillaUpgradeUnfinished
        expr: max by (job) (flotilla_upgrade_unfinished) == 1
        for: 7d
        labels: {severity: info}
        annotations:
          summary: "The upgrade of {{ $labels.job }} has been unfinished for a week"
          description: "Run flotilla upgrade finish, unless you may still want to roll back to the previous release."

      - alert: FlotillaCertificateExpires
        expr: flotilla_certificate_expires_seconds < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Renew it with flotilla cert node, and replace the files. No restart is needed (docs/operate/security.md)."
