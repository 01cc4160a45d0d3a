# The cases that span days. Evaluating every rule each minute would take half a minute.
rule_files: [alerts.yml]
evaluation_interval: 30m
tests:
  - name: 'QuorateNoBackup: an archive that keeps up is a backup'
    interval: 5m
    input_series:
      - series: quorate_last_backup_timestamp_seconds{job="quorate",instance="a"}
        values: 0x400
      - series: quorate_archive_lag_seconds{job="quorate",instance="a",archive="1"}
        values: 3x400
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateNoBackup",alertstate="firing"})
        eval_time: 30h
        exp_samples: []

  - name: 'QuorateNoBackup: one backup, and then a restart'
    interval: 5m
    input_series:
      - series: quorate_last_backup_timestamp_seconds{job="quorate",instance="a"}
        values: 0+0x300 90000x30 0x500
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateNoBackup",alertstate="firing"})
        eval_time: 50h
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateNoBackup",alertstate="firing"})
        eval_time: 54h
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}
