# Run with `promtool test rules alerts_test.yml`. Samples are a minute apart.
rule_files: [alerts.yml]
tests:
  - name: 'QuorateNotScraped: no job matches'
    interval: 1m
    input_series:
      - series: up{job="other",instance="a"}
        values: 1x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateNotScraped",alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}

  - name: 'QuorateNotScraped: one of two clusters vanishes'
    interval: 1m
    input_series:
      - series: up{job="quorate",instance="a"}
        values: 1x90
      - series: up{job="quorate-b",instance="a"}
        values: 1 1 stale
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateNotScraped",alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateNotScraped",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}

  - name: 'QuorateAllNodesDown: the last node stops'
    interval: 1m
    input_series:
      - series: up{job="quorate",instance="a"}
        values: 1 1 0x30
      - series: up{job="quorate",instance="b"}
        values: 1x5 0x9
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateAllNodesDown",alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateAllNodesDown",alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}

  - name: 'QuorateNoQuorum: targets vanish, and a learner does not count'
    interval: 1m
    input_series:
      - series: quorate_cluster_voters{job="quorate",instance="a"}
        values: 3x30
      - series: quorate_raft_is_voter{job="quorate",instance="a"}
        values: 1x30
      - series: quorate_raft_is_voter{job="quorate",instance="b"}
        values: 1x4 stale
      - series: quorate_raft_is_voter{job="quorate",instance="c"}
        values: 0x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateNoQuorum",alertstate="firing"})
        eval_time: 7m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateNoQuorum",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}

  - name: 'QuorateNoQuorum: the leader reaches voters that are not scraped'
    interval: 1m
    input_series:
      - series: quorate_cluster_voters{job="quorate",instance="a"}
        values: 3x30
      - series: quorate_raft_is_voter{job="quorate",instance="a"}
        values: 1x30
      - series: quorate_cluster_voters_up{job="quorate",instance="a"}
        values: 2x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateNoQuorum",alertstate="firing"})
        eval_time: 9m
        exp_samples: []

  - name: 'QuorateNoLeader: an election, then a partition'
    interval: 1m
    input_series:
      - series: quorate_raft_has_leader{job="quorate",instance="a"}
        values: 1 0 1 0x5
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateNoLeader",alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateNoLeader",alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateNoLeader",alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}

  - name: 'QuorateTwoClusters: a peer is refused'
    interval: 1m
    input_series:
      - series: quorate_cluster_split{job="quorate",instance="a"}
        values: 0x4 1x5
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateTwoClusters",alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateTwoClusters",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}

  - name: 'QuorateMemberDown: the leader changes meanwhile'
    interval: 1m
    input_series:
      - series: quorate_cluster_member_up{job="quorate",instance="a",member="3"}
        values: 0x9 stale
      - series: quorate_cluster_member_up{job="quorate",instance="b",member="3"}
        values: _x10 0x20
      - series: quorate_cluster_member_up{job="quorate",instance="a",member="1"}
        values: 1x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateMemberDown",alertstate="firing"})
        eval_time: 19m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateMemberDown",alertstate="firing"})
        eval_time: 21m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateNodeNotScraped: a node stops'
    interval: 1m
    input_series:
      - series: up{job="quorate",instance="a"}
        values: 1 1 0x30
      - series: up{job="quorate",instance="b"}
        values: 1x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateNodeNotScraped",alertstate="firing"})
        eval_time: 6m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateNodeNotScraped",alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateLinkDown: a link is cut'
    interval: 1m
    input_series:
      - series: quorate_peer_connected{job="quorate",instance="a",peer="2"}
        values: 1x4 0x9
      - series: quorate_node_info{job="quorate",instance="b",member="2"}
        values: 1x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateLinkDown",alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateLinkDown",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateLinkDown: the peer is stopped'
    interval: 1m
    input_series:
      - series: quorate_peer_connected{job="quorate",instance="a",peer="2"}
        values: 0x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateLinkDown",alertstate="firing"})
        eval_time: 9m
        exp_samples: []

  - name: 'QuorateLeaderChanges: three changes, then a fourth'
    interval: 1m
    input_series:
      - series: quorate_recent_leader_changes{job="quorate",instance="a"}
        values: 3x9 4x9
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateLeaderChanges",alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateLeaderChanges",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateFollowerBehind: the lag grows'
    interval: 1m
    input_series:
      - series: quorate_follower_lag_seconds{job="quorate",instance="a",peer="2"}
        values: 0+10x30
      - series: quorate_peer_connected{job="quorate",instance="a",peer="2"}
        values: 1x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateFollowerBehind",alertstate="firing"})
        eval_time: 6m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateFollowerBehind",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateRequestsFailing: 2% fail'
    interval: 1m
    input_series:
      - series: quorate_client_request_outcomes_total{job="quorate",instance="a",operation="put",outcome="ok"}
        values: 0+98x30
      - series: quorate_client_request_outcomes_total{job="quorate",instance="a",operation="put",outcome="not_executed"}
        values: 0+2x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateRequestsFailing",alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateRequestsFailing",alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateRequestsFailing: 10% fail'
    interval: 1m
    input_series:
      - series: quorate_client_request_outcomes_total{job="quorate",instance="a",operation="put",outcome="ok"}
        values: 0+90x30
      - series: quorate_client_request_outcomes_total{job="quorate",instance="a",operation="put",outcome="not_executed"}
        values: 0+10x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateRequestsFailing",alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateRequestsFailing: redirects and closed connections'
    interval: 1m
    input_series:
      - series: quorate_client_request_outcomes_total{job="quorate",instance="a",operation="put",outcome="ok"}
        values: 0+1x30
      - series: quorate_client_request_outcomes_total{job="quorate",instance="a",operation="put",outcome="not_executed"}
        values: 0+0x30
      - series: quorate_client_request_outcomes_total{job="quorate",instance="a",operation="put",outcome="rejected"}
        values: 0+50x30
      - series: quorate_client_request_outcomes_total{job="quorate",instance="a",operation="put",outcome="abandoned"}
        values: 0+50x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateRequestsFailing",alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: 'QuorateRequestsFailing: an idle node'
    interval: 1m
    input_series:
      - series: quorate_client_request_outcomes_total{job="quorate",instance="a",operation="put",outcome="ok"}
        values: 0+0x30
      - series: quorate_client_request_outcomes_total{job="quorate",instance="a",operation="put",outcome="not_executed"}
        values: 0+0x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateRequestsFailing",alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: 'QuorateRequestsFailing: one failover'
    interval: 1m
    input_series:
      - series: quorate_client_request_outcomes_total{job="quorate",instance="a",operation="put",outcome="ok"}
        values: 0+10x30
      - series: quorate_client_request_outcomes_total{job="quorate",instance="a",operation="put",outcome="unknown"}
        values: 0 0 500x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateRequestsFailing",alertstate="firing"})
        eval_time: 6m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateRequestsFailing",alertstate="firing"})
        eval_time: 7m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateRequestsFailing",alertstate="firing"})
        eval_time: 8m
        exp_samples: []

  - name: 'QuorateUnknownOutcomes: 0.2%'
    interval: 1m
    input_series:
      - series: quorate_client_request_outcomes_total{job="quorate",instance="a",operation="put",outcome="ok"}
        values: 0+998x30
      - series: quorate_client_request_outcomes_total{job="quorate",instance="a",operation="put",outcome="unknown"}
        values: 0+2x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateUnknownOutcomes",alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateUnknownOutcomes: 0.05%'
    interval: 1m
    input_series:
      - series: quorate_client_request_outcomes_total{job="quorate",instance="a",operation="put",outcome="ok"}
        values: 0+1999x30
      - series: quorate_client_request_outcomes_total{job="quorate",instance="a",operation="put",outcome="unknown"}
        values: 0+1x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateUnknownOutcomes",alertstate="firing"})
        eval_time: 12m
        exp_samples: []

  - name: 'QuorateSlowRequests: slow puts'
    interval: 1m
    input_series:
      - series: quorate_client_request_duration_seconds_bucket{job="quorate",instance="a",le="0.128",operation="put"}
        values: 0x30
      - series: quorate_client_request_duration_seconds_bucket{job="quorate",instance="a",le="0.256",operation="put"}
        values: 0+60x30
      - series: quorate_client_request_duration_seconds_bucket{job="quorate",instance="a",le="+Inf",operation="put"}
        values: 0+60x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateSlowRequests",alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateSlowRequests: quick puts and long waits for locks'
    interval: 1m
    input_series:
      - series: quorate_client_request_duration_seconds_bucket{job="quorate",instance="a",le="0.064",operation="put"}
        values: 0x30
      - series: quorate_client_request_duration_seconds_bucket{job="quorate",instance="a",le="0.128",operation="put"}
        values: 0+60x30
      - series: quorate_client_request_duration_seconds_bucket{job="quorate",instance="a",le="+Inf",operation="put"}
        values: 0+60x30
      - series: quorate_client_request_duration_seconds_bucket{job="quorate",instance="a",le="4.096",operation="lock"}
        values: 0x30
      - series: quorate_client_request_duration_seconds_bucket{job="quorate",instance="a",le="8.192",operation="lock"}
        values: 0+60x30
      - series: quorate_client_request_duration_seconds_bucket{job="quorate",instance="a",le="+Inf",operation="lock"}
        values: 0+60x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateSlowRequests",alertstate="firing"})
        eval_time: 12m
        exp_samples: []

  - name: 'QuorateSlowDisk: syncs take up to 0.4096 s'
    interval: 1m
    input_series:
      - series: quorate_log_sync_duration_seconds_bucket{job="quorate",instance="a",le="0.2048"}
        values: 0x30
      - series: quorate_log_sync_duration_seconds_bucket{job="quorate",instance="a",le="0.4096"}
        values: 0+60x30
      - series: quorate_log_sync_duration_seconds_bucket{job="quorate",instance="a",le="+Inf"}
        values: 0+60x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateSlowDisk",alertstate="firing"})
        eval_time: 12m
        exp_samples: []

  - name: 'QuorateSlowDisk: syncs take up to 0.8192 s'
    interval: 1m
    input_series:
      - series: quorate_log_sync_duration_seconds_bucket{job="quorate",instance="a",le="0.4096"}
        values: 0x30
      - series: quorate_log_sync_duration_seconds_bucket{job="quorate",instance="a",le="0.8192"}
        values: 0+60x30
      - series: quorate_log_sync_duration_seconds_bucket{job="quorate",instance="a",le="+Inf"}
        values: 0+60x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateSlowDisk",alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateSlowDisk: syncs take up to 1.6384 s'
    interval: 1m
    input_series:
      - series: quorate_log_sync_duration_seconds_bucket{job="quorate",instance="a",le="0.8192"}
        values: 0x30
      - series: quorate_log_sync_duration_seconds_bucket{job="quorate",instance="a",le="1.6384"}
        values: 0+60x30
      - series: quorate_log_sync_duration_seconds_bucket{job="quorate",instance="a",le="+Inf"}
        values: 0+60x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateSlowDisk",alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateDiskHangs: a pause, then a hang'
    interval: 1m
    input_series:
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="disk_hangs"}
        values: 0 1 0 1x5
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateDiskHangs",alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateDiskHangs",alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}

  - name: 'QuorateDiskFilling: 3 hours left'
    interval: 1m
    input_series:
      - series: quorate_disk_free_bytes{job="quorate",instance="a"}
        values: 10000-37x60
      - series: quorate_disk_min_free_bytes{job="quorate",instance="a"}
        values: 1000x60
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateDiskFilling",alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateDiskFilling: 6 hours left'
    interval: 1m
    input_series:
      - series: quorate_disk_free_bytes{job="quorate",instance="a"}
        values: 10000-21x60
      - series: quorate_disk_min_free_bytes{job="quorate",instance="a"}
        values: 1000x60
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateDiskFilling",alertstate="firing"})
        eval_time: 60m
        exp_samples: []

  - name: 'QuorateInodesRunningOut: 3 hours left'
    interval: 1m
    input_series:
      - series: quorate_disk_free_inodes{job="quorate",instance="a"}
        values: 10000-40x60
      - series: quorate_disk_min_free_inodes{job="quorate",instance="a"}
        values: 256x60
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateInodesRunningOut",alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateInodesRunningOut: 6 hours left'
    interval: 1m
    input_series:
      - series: quorate_disk_free_inodes{job="quorate",instance="a"}
        values: 10000-23x60
      - series: quorate_disk_min_free_inodes{job="quorate",instance="a"}
        values: 256x60
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateInodesRunningOut",alertstate="firing"})
        eval_time: 60m
        exp_samples: []

  - name: 'QuorateDiskFull: space is freed'
    interval: 1m
    input_series:
      - series: up{job="quorate",instance="a"}
        values: 1x90
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="low_space"}
        values: 1x4 0x9
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateDiskFull",alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}
      - expr: count by (severity) (ALERTS{alertname="QuorateDiskFull",alertstate="firing"})
        eval_time: 5m
        exp_samples: []

  - name: 'QuorateDiskFull: the node dies of it'
    interval: 1m
    input_series:
      - series: up{job="quorate",instance="a"}
        values: 1 1 0x30
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="low_space"}
        values: 0 1 stale
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateDiskFull",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}

  - name: 'QuorateQuota: the data grows'
    interval: 1m
    input_series:
      - series: quorate_store_size_bytes{job="quorate",instance="a"}
        values: 79x9 80x9
      - series: quorate_store_quota_bytes{job="quorate",instance="a"}
        values: 100x19
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateQuota",alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateQuota",alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateQuota: it is reached for a moment'
    interval: 1m
    input_series:
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="quota_reached"}
        values: 0 1 0x9
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateQuota",alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateQuota",alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}
      - expr: count by (severity) (ALERTS{alertname="QuorateQuota",alertstate="firing"})
        eval_time: 5m
        exp_samples: []

  - name: 'QuoratePrefixQuota: one of two prefixes grows'
    interval: 1m
    input_series:
      - series: quorate_prefix_size_bytes{job="quorate",instance="a",prefix="one/"}
        values: 79x9 80x9
      - series: quorate_prefix_quota_bytes{job="quorate",instance="a",prefix="one/"}
        values: 100x19
      - series: quorate_prefix_size_bytes{job="quorate",instance="a",prefix="two/"}
        values: 90x19
      - series: quorate_prefix_quota_bytes{job="quorate",instance="a",prefix="two/"}
        values: 200x19
    promql_expr_test:
      - expr: count by (prefix, severity) (ALERTS{alertname="QuoratePrefixQuota",alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (prefix, severity) (ALERTS{alertname="QuoratePrefixQuota",alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{prefix="one/",severity="warning"}', value: 1}

  - name: 'QuorateDeadItems: an item dies, and is retried'
    interval: 1m
    input_series:
      - series: quorate_queue_dead_items{job="quorate",instance="a",queue="mails/dead"}
        values: 0x4 1x9 0x4
    promql_expr_test:
      - expr: count by (queue, severity) (ALERTS{alertname="QuorateDeadItems",alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{queue="mails/dead",severity="warning"}', value: 1}
      - expr: count by (queue, severity) (ALERTS{alertname="QuorateDeadItems",alertstate="firing"})
        eval_time: 16m
        exp_samples: []

  - name: 'QuorateQueueStalled: one node lags, and then the workers stop'
    interval: 1m
    input_series:
      - series: quorate_queue_oldest_item_age_seconds{job="quorate",instance="a",queue="mails"}
        values: 1000x19
      - series: quorate_queue_oldest_item_age_seconds{job="quorate",instance="b",queue="mails"}
        values: 3x9 901x9
    promql_expr_test:
      - expr: count by (queue, severity) (ALERTS{alertname="QuorateQueueStalled",alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (queue, severity) (ALERTS{alertname="QuorateQueueStalled",alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{queue="mails",severity="warning"}', value: 1}

  - name: 'QuorateLowMemory: a node lacks memory for a moment'
    interval: 1m
    input_series:
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="low_memory"}
        values: 0 1 0x9
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateLowMemory",alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}
      - expr: count by (severity) (ALERTS{alertname="QuorateLowMemory",alertstate="firing"})
        eval_time: 5m
        exp_samples: []

  - name: 'QuorateLimit: the connections reach 80 %'
    interval: 1m
    input_series:
      - series: quorate_limit_used_ratio{job="quorate",instance="a",limit="limits.connections"}
        values: 0.79x9 0.8x9
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateLimit",alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateLimit",alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateHistoryCut: the history ends after the compaction'
    interval: 1m
    input_series:
      - series: quorate_history_oldest_revision{job="quorate",instance="a"}
        values: 1 50 50 70
      - series: quorate_history_compacted_revision{job="quorate",instance="a"}
        values: 0 50 50 50
      - series: quorate_history_reach_seconds{job="quorate",instance="a"}
        values: 100x3
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateHistoryCut",alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateHistoryCut",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateHistoryCut: no client compacts'
    interval: 1m
    input_series:
      - series: quorate_history_oldest_revision{job="quorate",instance="a"}
        values: 1 50 70
      - series: quorate_history_compacted_revision{job="quorate",instance="a"}
        values: 0x2
      - series: quorate_history_reach_seconds{job="quorate",instance="a"}
        values: 100x2
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateHistoryCut",alertstate="firing"})
        eval_time: 2m
        exp_samples: []

  - name: 'QuorateDamage: a checkpoint is set aside'
    interval: 1m
    input_series:
      - series: quorate_damaged_checkpoints{job="quorate",instance="a"}
        values: 0 1
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateDamage",alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateDamage",alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateDamage: the state is missing'
    interval: 1m
    input_series:
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="lacks_state"}
        values: 0 1
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateDamage",alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateDamage",alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateRestarted: a crash loop'
    interval: 1m
    input_series:
      - series: quorate_process_uptime_seconds{job="quorate",instance="a"}
        values: 100 160 5 65 5 65 5
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateRestarted",alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateRestarted",alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{severity="info"}', value: 1}
      - expr: count by (severity) (ALERTS{alertname="QuorateRestarted",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{severity="info"}', value: 1}
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateStatesDiffer: one node is ahead'
    interval: 1m
    input_series:
      - series: quorate_state_hash_index{job="quorate",instance="a",stride="1024"}
        values: 1024x30
      - series: quorate_state_hash{job="quorate",instance="a",stride="1024"}
        values: 7x30
      - series: quorate_state_hash_index{job="quorate",instance="b",stride="1024"}
        values: 1024x30
      - series: quorate_state_hash{job="quorate",instance="b",stride="1024"}
        values: 7x30
      - series: quorate_state_hash_index{job="quorate",instance="c",stride="1024"}
        values: 2048x30
      - series: quorate_state_hash{job="quorate",instance="c",stride="1024"}
        values: 9x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateStatesDiffer",alertstate="firing"})
        eval_time: 5m
        exp_samples: []

  - name: 'QuorateStatesDiffer: the last bit differs'
    interval: 1m
    input_series:
      - series: quorate_state_hash_index{job="quorate",instance="a",stride="1024"}
        values: 1024x30
      - series: quorate_state_hash{job="quorate",instance="a",stride="1024"}
        values: 4503599627370495x30
      - series: quorate_state_hash_index{job="quorate",instance="b",stride="1024"}
        values: 1024x30
      - series: quorate_state_hash{job="quorate",instance="b",stride="1024"}
        values: 4503599627370494x30
      - series: quorate_state_hash_index{job="quorate",instance="c",stride="1024"}
        values: 2048x30
      - series: quorate_state_hash{job="quorate",instance="c",stride="1024"}
        values: 9x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateStatesDiffer",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}

  - name: 'QuorateCertificateExpiring: 7 days are left'
    interval: 1m
    input_series:
      - series: up{job="quorate",instance="a"}
        values: 1x90
      - series: quorate_certificate_end_timestamp_seconds{job="quorate",instance="a"}
        values: 605100x30
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="certificate_ends"}
        values: 1x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateCertificateExpiring",alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateCertificateExpiring",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateCertificateExpiring: it expires, and scrapes fail'
    interval: 1m
    input_series:
      - series: up{job="quorate",instance="a"}
        values: 1 1 0x30
      - series: quorate_certificate_end_timestamp_seconds{job="quorate",instance="a"}
        values: 100 stale
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="certificate_ends"}
        values: 1 stale
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateCertificateExpiring",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateCertificateExpiring: a fresh certificate for one day'
    interval: 1m
    input_series:
      - series: up{job="quorate",instance="a"}
        values: 1x90
      - series: quorate_certificate_end_timestamp_seconds{job="quorate",instance="a"}
        values: 86400x30
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="certificate_ends"}
        values: 0x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateCertificateExpiring",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateNextFailureStopsWrites: one of three is down'
    interval: 1m
    input_series:
      - series: quorate_cluster_may_lose{job="quorate",instance="a"}
        values: 1 1 0x30
      - series: quorate_cluster_voters{job="quorate",instance="a"}
        values: 3x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateNextFailureStopsWrites",alertstate="firing"})
        eval_time: 6m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateNextFailureStopsWrites",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateNextFailureStopsWrites: a cluster of one'
    interval: 1m
    input_series:
      - series: quorate_cluster_may_lose{job="quorate",instance="a"}
        values: 0x30
      - series: quorate_cluster_voters{job="quorate",instance="a"}
        values: 1x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateNextFailureStopsWrites",alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: 'QuorateThreadStuck: at once'
    interval: 1m
    input_series:
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="thread_stuck"}
        values: 0 0 1x9
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateThreadStuck",alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateThreadStuck",alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}

  - name: 'QuorateDirectoryLost: at once'
    interval: 1m
    input_series:
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="directory_lost"}
        values: 0 0 1x9
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateDirectoryLost",alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateDirectoryLost",alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}

  - name: 'QuorateCannotRestart: a new connection fails'
    interval: 1m
    input_series:
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="cannot_reconnect"}
        values: 0 1x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateCannotRestart",alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateCannotRestart",alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateWrongMembers: a listed node is never added'
    interval: 1m
    input_series:
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="not_members"}
        values: 1x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateWrongMembers",alertstate="firing"})
        eval_time: 19m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateWrongMembers",alertstate="firing"})
        eval_time: 21m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateValuesDamaged: a read meets the damage'
    interval: 1m
    input_series:
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="values_damaged"}
        values: 0 0 1x9
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateValuesDamaged",alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateValuesDamaged",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateStateWrong: a node heals between two scrapes'
    interval: 1m
    input_series:
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="state_replaced"}
        values: 0 0 1x9
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateStateWrong",alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateStateWrong",alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}

  - name: 'QuorateGreedyClient: a program leaks sessions'
    interval: 1m
    input_series:
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="greedy_client"}
        values: 0 0 1x9
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateGreedyClient",alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateGreedyClient",alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateDuplicateMember: a copy is started'
    interval: 1m
    input_series:
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="duplicate_member"}
        values: 0 0 1x9
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateDuplicateMember",alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateDuplicateMember",alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{severity="critical"}', value: 1}

  - name: 'QuorateClocksDiffer: a clock jumps, and is set again'
    interval: 1m
    input_series:
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="clocks_differ"}
        values: 0 1x9 0x9
      - series: quorate_alarm_active{job="quorate",instance="b",alarm="clocks_differ"}
        values: 0 1x9 0x9
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateClocksDiffer",alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateClocksDiffer",alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}
      - expr: count by (severity) (ALERTS{alertname="QuorateClocksDiffer",alertstate="firing"})
        eval_time: 12m
        exp_samples: []

  - name: 'QuorateSlowDisk: the alarm stays'
    interval: 1m
    input_series:
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="slow_disk"}
        values: 1x30
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateSlowDisk",alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateSlowDisk",alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}

  - name: 'QuorateArchiveLags: the follower stops'
    interval: 1m
    input_series:
      - series: quorate_alarm_active{job="quorate",instance="a",alarm="archive_lags"}
        values: 0 0 1x9
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="QuorateArchiveLags",alertstate="firing"})
        eval_time: 3m
        exp_samples: []
      - expr: count by (severity) (ALERTS{alertname="QuorateArchiveLags",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{severity="warning"}', value: 1}
