# Each test names all alerts that fire at one moment. A series such as 1x99 has the value 1 for 99 more intervals.
rule_files: [../../deploy/prometheus-alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a healthy cluster, with a cache that is full
    interval: 1m
    input_series:
      - &up {series: 'up{job="flotilla",instance="a"}', values: 1x99}
      - &leader {series: 'flotilla_shard_has_leader{job="flotilla",instance="a",shard="1"}', values: 1x99}
      - {series: 'flotilla_shard_voters{job="flotilla",instance="a",shard="1"}', values: 3x99}
      - {series: 'flotilla_shard_voters_alive{job="flotilla",instance="a",shard="1"}', values: 3x99}
      - {series: 'flotilla_problems{job="flotilla",instance="a",level="bad"}', values: 0x99}
      - {series: 'flotilla_shard_replicas_differ{job="flotilla",instance="a",shard="1"}', values: 0x99}
      - {series: 'flotilla_node_stalled{job="flotilla",instance="a"}', values: 0x99}
      - {series: 'flotilla_last_backup_timestamp_seconds{job="flotilla",instance="a"}', values: 1x99}
      - {series: 'flotilla_quota_used_bytes{job="flotilla",instance="a",prefix="c",policy="evict"}', values: 99x99}
      - {series: 'flotilla_quota_limit_bytes{job="flotilla",instance="a",prefix="c",policy="evict"}', values: 100x99}
    promql_expr_test:
      - expr: &firing 'group by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 90m
        exp_samples: []

  - name: all nodes are down, and a router still answers
    interval: 1m
    input_series:
      - {series: 'up{job="flotilla",instance="a"}', values: 1 1 0x9}
      - {series: 'flotilla_shard_has_leader{job="flotilla",instance="a",shard="1"}', values: 1 1 stale}
      - {series: 'up{job="flotilla",instance="router"}', values: 1x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="FlotillaClusterDown",severity="critical"}', value: 1}
          - {labels: '{alertname="FlotillaNodeDown",severity="warning"}', value: 1}

  - name: shards lack a copy and a zone, after the third zone was removed
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'flotilla_shards_under_replicated{job="flotilla",instance="a"}', values: 0 2x99}
      - {series: 'flotilla_shards_without_zone_tolerance{job="flotilla",instance="a"}', values: 0 2x99}
      - {series: 'flotilla_zones{job="flotilla",instance="a"}', values: 3 2x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 12m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="FlotillaShardsUnderReplicated",severity="warning"}', value: 1}
          - {labels: '{alertname="FlotillaZoneToleranceLost",severity="warning"}', value: 1}

  - name: a recovery has left slots without an owner
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'flotilla_slots_without_owner{job="flotilla",instance="a"}', values: 8192x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="FlotillaSlotsWithoutOwner",severity="critical"}', value: 1}

  - name: a cluster in one zone has no zone tolerance to lose
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'flotilla_shards_under_replicated{job="flotilla",instance="a"}', values: 0x99}
      - {series: 'flotilla_shards_without_zone_tolerance{job="flotilla",instance="a"}', values: 3x99}
      - {series: 'flotilla_zones{job="flotilla",instance="a"}', values: 1x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples: []

  - name: a job of routers is no cluster that is down
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'up{job="flotilla-routers",instance="r"}', values: 1x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []

  - name: all voters of one shard are down
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'flotilla_shard_voters{job="flotilla",instance="a",shard="2"}', values: 3x99}
      - {series: 'flotilla_shard_voters_alive{job="flotilla",instance="a",shard="2"}', values: 0x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="FlotillaMajorityLost",severity="critical"}', value: 1}

  - name: service discovery has dropped all targets
    interval: 1m
    input_series:
      - {series: 'up{job="flotilla",instance="a"}', values: 1 1 stale}
      - {series: 'flotilla_shard_has_leader{job="flotilla",instance="a",shard="1"}', values: 1 1 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="FlotillaTargetsMissing",severity="critical"}', value: 1}

  - name: the targets of one of two clusters are gone
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'up{job="flotilla-eu",instance="a"}', values: 1 1 stale}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="FlotillaTargetsMissing",severity="critical"}', value: 1}

  - name: there never was a target
    interval: 1m
    input_series:
      - {series: 'up{job="other",instance="a"}', values: 1x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="FlotillaTargetsMissing",severity="critical"}', value: 1}

  - name: one dead node wakes nobody at first
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'up{job="flotilla",instance="b"}', values: 0x99}
      - {series: 'flotilla_shard_voters{job="flotilla",instance="a",shard="1"}', values: 3x99}
      - {series: 'flotilla_shard_voters_alive{job="flotilla",instance="a",shard="1"}', values: 2x99}
      - {series: 'flotilla_problems{job="flotilla",instance="a",level="bad"}', values: 1x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="FlotillaNodeDown",severity="warning"}', value: 1}
          - {labels: '{alertname="FlotillaOneFailureFromMajorityLoss",severity="warning"}', value: 1}
          - {labels: '{alertname="FlotillaProblem",severity="warning"}', value: 1}

  - name: a failure that lasts does
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'flotilla_problems{job="flotilla",instance="a",level="bad"}', values: 1x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="FlotillaSeriousProblem",severity="critical"}', value: 1}
          - {labels: '{alertname="FlotillaProblem",severity="warning"}', value: 1}

  - name: a majority is lost
    interval: 1m
    input_series:
      - *up
      - {series: 'flotilla_shard_has_leader{job="flotilla",instance="a",shard="1"}', values: 0x99}
      - {series: 'flotilla_shard_voters{job="flotilla",instance="a",shard="1"}', values: 3x99}
      - {series: 'flotilla_shard_voters_alive{job="flotilla",instance="a",shard="1"}', values: 1x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="FlotillaNoLeader",severity="critical"}', value: 1}
          - {labels: '{alertname="FlotillaMajorityLost",severity="critical"}', value: 1}

  - name: replicas differ
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'flotilla_shard_replicas_differ{job="flotilla",instance="a",shard="1"}', values: 1x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="FlotillaReplicasDiffer",severity="critical"}', value: 1}

  - name: a node makes no progress
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'flotilla_node_stalled{job="flotilla",instance="a"}', values: 1x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="FlotillaNodeStalled",severity="critical"}', value: 1}

  - name: a clock is behind
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'flotilla_clock_ahead_seconds{job="flotilla",instance="a",node="n2"}', values: -2x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="FlotillaClocksDiffer",severity="warning"}', value: 1}

  - name: the memory is full
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'flotilla_memory_used_bytes{job="flotilla",instance="a"}', values: 96x99}
      - {series: 'flotilla_memory_budget_bytes{job="flotilla",instance="a"}', values: 100x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="FlotillaMemoryHigh",severity="warning"}', value: 1}
          - {labels: '{alertname="FlotillaMemoryFull",severity="critical"}', value: 1}

  - name: a disk is full
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'flotilla_disk_free_bytes{job="flotilla",instance="a"}', values: 90x99}
      - {series: 'flotilla_disk_reserve_bytes{job="flotilla",instance="a"}', values: 100x99}
      - {series: 'flotilla_disk_low{job="flotilla",instance="a"}', values: 1x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="FlotillaDiskNearlyFull",severity="warning"}', value: 1}
          - {labels: '{alertname="FlotillaDiskFull",severity="critical"}', value: 1}

  - name: a quota is full
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'flotilla_quota_used_bytes{job="flotilla",instance="a",prefix="q",policy="refuse"}', values: 100x99}
      - {series: 'flotilla_quota_limit_bytes{job="flotilla",instance="a",prefix="q",policy="refuse"}', values: 100x99}
      - {series: 'flotilla_quota_refused_total{job="flotilla",instance="a",prefix="q",policy="refuse"}', values: 0+5x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="FlotillaQuotaNearlyFull",severity="warning"}', value: 1}
          - {labels: '{alertname="FlotillaQuotaRefuses",severity="critical"}', value: 1}

  - name: syncs and Redis commands are slow
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'flotilla_wal_sync_seconds_bucket{job="flotilla",instance="a",le="0.1"}', values: 0x99}
      - {series: 'flotilla_wal_sync_seconds_bucket{job="flotilla",instance="a",le="1"}', values: 0+60x99}
      - {series: 'flotilla_wal_sync_seconds_bucket{job="flotilla",instance="a",le="+Inf"}', values: 0+60x99}
      - {series: 'flotilla_redis_command_duration_seconds_bucket{job="flotilla",instance="a",kind="write",le="0.5"}', values: 0x99}
      - {series: 'flotilla_redis_command_duration_seconds_bucket{job="flotilla",instance="a",kind="write",le="1"}', values: 0+60x99}
      - {series: 'flotilla_redis_command_duration_seconds_bucket{job="flotilla",instance="a",kind="write",le="+Inf"}', values: 0+60x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="FlotillaSlowSyncs",severity="warning"}', value: 1}
          - {labels: '{alertname="FlotillaRedisSlow",severity="warning"}', value: 1}

  - name: requests fail
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'flotilla_http_requests_total{job="flotilla",instance="a",route="/kv",code="200"}', values: 0+90x99}
      - {series: 'flotilla_http_requests_total{job="flotilla",instance="a",route="/kv",code="503"}', values: 0+10x99}
      - {series: 'flotilla_redis_commands_total{job="flotilla",instance="a"}', values: 0+100x99}
      - {series: 'flotilla_redis_errors_total{job="flotilla",instance="a",error="OOM"}', values: 0+10x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="FlotillaErrors",severity="warning"}', value: 1}
          - {labels: '{alertname="FlotillaRedisErrors",severity="warning"}', value: 1}

  - name: errors of clients are no failure
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'flotilla_http_requests_total{job="flotilla",instance="a",route="/kv",code="404"}', values: 0+90x99}
      - {series: 'flotilla_redis_commands_total{job="flotilla",instance="a"}', values: 0+100x99}
      - {series: 'flotilla_redis_errors_total{job="flotilla",instance="a",error="WRONGTYPE"}', values: 0+10x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []

  - name: Redis connections run out
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'flotilla_redis_connections{job="flotilla",instance="a"}', values: 95x99}
      - {series: 'flotilla_redis_connections_limit{job="flotilla",instance="a"}', values: 100x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="FlotillaRedisConnectionsHigh",severity="warning"}', value: 1}

  - name: no backup was ever taken, and a certificate expires
    interval: 1m
    input_series:
      - *up
      - *leader
      - {series: 'flotilla_last_backup_timestamp_seconds{job="flotilla",instance="a"}', values: 0x99}
      - {series: 'flotilla_certificate_expires_seconds{job="flotilla",instance="a"}', values: 86400x99}
    promql_expr_test:
      - expr: *firing
        eval_time: 62m
        exp_samples:
          - {labels: '{alertname="FlotillaNeverBackedUp",severity="warning"}', value: 1}
          - {labels: '{alertname="FlotillaCertificateExpires",severity="warning"}', value: 1}
