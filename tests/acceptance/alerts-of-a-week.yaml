# The alerts that take days. With the interval of alerts.yaml, promtool would need a minute for them.
rule_files: [../../deploy/prometheus-alerts.yaml]
evaluation_interval: 1h
tests:
  - name: for a week, no backup was taken and an upgrade was not finished
    interval: 1h
    input_series:
      - {series: 'up{job="flotilla",instance="a"}', values: 1x200}
      - {series: 'flotilla_shard_has_leader{job="flotilla",instance="a",shard="1"}', values: 1x200}
      - {series: 'flotilla_last_backup_timestamp_seconds{job="flotilla",instance="a"}', values: 1x200}
      - {series: 'flotilla_upgrade_unfinished{job="flotilla",instance="a"}', values: 1x200}
    promql_expr_test:
      - expr: 'group by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 169h
        exp_samples:
          - {labels: '{alertname="FlotillaBackupMissing",severity="warning"}', value: 1}
          - {labels: '{alertname="FlotillaUpgradeUnfinished",severity="info"}', value: 1}
