# Prometheus alerts for Quorate. Use one job per cluster, with "quorate" in its name.
# docs/monitoring.md explains each alert. To get clickable links, set the external label
# `quorate_docs` to the URL of the directory that has that page.
groups:
  - name: quorate
    rules:
      - alert: QuorateNotScraped
        expr: |
          absent(up{job=~".*quorate.*"})
            or (group by (job) (last_over_time(up{job=~".*quorate.*"}[1d])) unless group by (job) (up))
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: 'Prometheus has no Quorate targets, or has lost all of one job'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratenotscraped'

      - alert: QuorateAllNodesDown
        expr: max by (job) (up{job=~".*quorate.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'No node of {{ $labels.job }} can be scraped'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateallnodesdown'

      # Voters are counted from the membership, because service discovery drops dead targets.
      - alert: QuorateNoQuorum
        expr: |
          (max by (job) (quorate_cluster_voters_up) or sum by (job) (quorate_raft_is_voter))
            <= max by (job) (quorate_cluster_voters) / 2
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: 'Too few voters of {{ $labels.job }} are up to accept writes'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratenoquorum'

      - alert: QuorateNoLeader
        expr: quorate_raft_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} knows no leader'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratenoleader'

      - alert: QuorateTwoClusters
        expr: quorate_cluster_split == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has a peer in another cluster'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratetwoclusters'

      - alert: QuorateMemberDown
        expr: max by (job, member) (quorate_cluster_member_up) == 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: 'Member {{ $labels.member }} of {{ $labels.job }} is down'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratememberdown'

      # A cluster of one has chosen that risk.
      - alert: QuorateNextFailureStopsWrites
        expr: max by (job) (quorate_cluster_may_lose) == 0 and max by (job) (quorate_cluster_voters) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} may lose no more voters'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratenextfailurestopswrites'

      - alert: QuorateNodeNotScraped
        expr: up{job=~".*quorate.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot be scraped'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratenodenotscraped'

      - alert: QuorateLinkDown
        expr: |
          quorate_peer_connected == 0
            and on (job, peer) label_replace(quorate_node_info, "peer", "$1", "member", "(.+)")
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot reach member {{ $labels.peer }}, which is running'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratelinkdown'

      - alert: QuorateLeaderChanges
        expr: max by (job) (quorate_recent_failovers or quorate_recent_leader_changes) >= 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The leader of {{ $labels.job }} changes often'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateleaderchanges'

      - alert: QuorateFollowerBehind
        expr: quorate_follower_lag_seconds > 60 and quorate_peer_connected == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'Member {{ $labels.peer }} of {{ $labels.job }} is over a minute behind'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratefollowerbehind'

      # `for` exceeds the window, so that one failover does not fire these.
      - alert: QuorateRequestsFailing
        expr: |
          sum without (outcome) (rate(quorate_client_request_outcomes_total{outcome=~"not_executed|unknown"}[5m]))
            / sum without (outcome) (rate(quorate_client_request_outcomes_total{outcome!="rejected"}[5m]))
            > 0.01
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.operation }} requests fail on {{ $labels.instance }}'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoraterequestsfailing'
      - alert: QuorateRequestsFailing
        expr: |
          sum without (outcome) (rate(quorate_client_request_outcomes_total{outcome=~"not_executed|unknown"}[5m]))
            / sum without (outcome) (rate(quorate_client_request_outcomes_total{outcome!="rejected"}[5m]))
            > 0.05
        for: 6m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.operation }} requests fail on {{ $labels.instance }}'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoraterequestsfailing'

      - alert: QuorateUnknownOutcomes
        expr: |
          sum without (outcome) (rate(quorate_client_request_outcomes_total{outcome="unknown"}[5m]))
            / sum without (outcome) (rate(quorate_client_request_outcomes_total{outcome!="rejected"}[5m]))
            > 0.001
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.operation }} requests on {{ $labels.instance }} end with unknown outcomes'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateunknownoutcomes'

      # Other operations wait by design, such as taking a lock.
      - alert: QuorateSlowRequests
        expr: |
          histogram_quantile(0.99, rate(quorate_client_request_duration_seconds_bucket{
            operation=~"get|put|append|delete|compare_and_swap|increment|range|delete_range|transaction"
          }[5m])) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.operation }} requests are slow on {{ $labels.instance }}'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateslowrequests'

      - alert: QuorateSlowDisk
        expr: |
          histogram_quantile(0.99, rate(quorate_log_sync_duration_seconds_bucket[5m])) > 0.5
            or ignoring (alarm) quorate_alarm_active{alarm="slow_disk"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Log syncs are slow on {{ $labels.instance }}'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateslowdisk'
      - alert: QuorateSlowDisk
        expr: histogram_quantile(0.99, rate(quorate_log_sync_duration_seconds_bucket[5m])) > 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: 'Log syncs are slow on {{ $labels.instance }}'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateslowdisk'

      # A sync that never ends is in no histogram.
      - alert: QuorateDiskHangs
        expr: quorate_alarm_active{alarm="disk_hangs"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The disk of {{ $labels.instance }} does not respond'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratediskhangs'

      - alert: QuorateThreadStuck
        expr: quorate_alarm_active{alarm=~"thread_stuck|upkeep_stuck"} == 1
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has a stuck thread: restart it'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratethreadstuck'

      - alert: QuorateDirectoryLost
        expr: quorate_alarm_active{alarm="directory_lost"} == 1
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has lost its data directory: do not stop it'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratedirectorylost'

      - alert: QuorateValuesDamaged
        expr: quorate_alarm_active{alarm="values_damaged"} == 1
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has damaged values: check its disk'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratevaluesdamaged'

      - alert: QuorateCannotRestart
        expr: quorate_alarm_active{alarm=~"cannot_restart|cannot_reconnect"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} would not come back after a restart or a broken link'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratecannotrestart'

      - alert: QuorateWrongMembers
        expr: quorate_alarm_active{alarm="not_members"} == 1
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} lists nodes that are not members'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratewrongmembers'

      - alert: QuorateDuplicateMember
        expr: max by (job) (quorate_alarm_active{alarm="duplicate_member"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'Two processes claim to be one member of {{ $labels.job }}'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateduplicatemember'

      - alert: QuorateClocksDiffer
        expr: max by (job) (quorate_alarm_active{alarm="clocks_differ"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The clocks of the members of {{ $labels.job }} differ by over a second'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateclocksdiffer'

      - alert: QuorateArchiveLags
        expr: max by (job) (quorate_alarm_active{alarm="archive_lags"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The archive of {{ $labels.job }} lacks recent writes'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratearchivelags'

      # A node forgets its last backup when it restarts. A new cluster has a day to get its first.
      - alert: QuorateNoBackup
        expr: |
          time() - max by (job) (max_over_time(quorate_last_backup_timestamp_seconds[26h])) > 26 * 3600
            and on (job) quorate_last_backup_timestamp_seconds offset 26h
            unless on (job) quorate_archive_lag_seconds < 26 * 3600
        labels: {severity: warning}
        annotations:
          summary: 'No backup of {{ $labels.job }} was taken for 26 hours'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratenobackup'

      - alert: QuorateDiskFilling
        expr: predict_linear(quorate_disk_free_bytes[1h], 4 * 3600) < quorate_disk_min_free_bytes
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The disk of {{ $labels.instance }} will be full within 4 hours'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratediskfilling'

      - alert: QuorateInodesRunningOut
        expr: predict_linear(quorate_disk_free_inodes[1h], 4 * 3600) < quorate_disk_min_free_inodes
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The disk of {{ $labels.instance }} will be out of inodes within 4 hours'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateinodesrunningout'

      # The last known value counts, so that the alert stays if the fault stops the node.
      - alert: QuorateDiskFull
        expr: |
          last_over_time(quorate_alarm_active{alarm="low_space"}[1d]) == 1
            and on (job, instance) up
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has too little disk space, or too few inodes, to accept writes'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratediskfull'

      - alert: QuorateQuota
        expr: max by (job) (quorate_store_size_bytes / quorate_store_quota_bytes) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The data of {{ $labels.job }} has reached 80 % of its quota'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratequota'
      - alert: QuorateQuota
        expr: max by (job) (max_over_time(quorate_alarm_active{alarm="quota_reached"}[2m])) == 1
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.job }} is at its quota, and refuses writes that add data'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratequota'

      - alert: QuoratePrefixQuota
        expr: max by (job, prefix) (quorate_prefix_size_bytes / quorate_prefix_quota_bytes) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The keys under {{ $labels.prefix }} have reached 80 % of their quota'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateprefixquota'

      - alert: QuorateDeadItems
        expr: max by (job, queue) (quorate_queue_dead_items) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.queue "A queue" }} has {{ $value }} items that have used up their attempts'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratedeaditems'

      # The minimum, because a node that is cut off still sees items that are long done.
      - alert: QuorateQueueStalled
        expr: min by (job, queue) (quorate_queue_oldest_item_age_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.queue "A queue" }} has an item that has waited for a worker for over 15 minutes'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratequeuestalled'

      - alert: QuorateLowMemory
        expr: max_over_time(quorate_alarm_active{alarm="low_memory"}[2m]) == 1
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has nearly used up its memory, so writes that add data are refused'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratelowmemory'

      - alert: QuorateLimit
        expr: quorate_limit_used_ratio >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses over 80 % of {{ $labels.limit }}'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratelimit'

      # A compaction makes its revision the oldest, so a later oldest one is the node's own doing.
      - alert: QuorateHistoryCut
        expr: |
          max by (job) (
            quorate_history_oldest_revision > quorate_history_compacted_revision
              and changes(quorate_history_compacted_revision[1h]) > 0
              and quorate_history_reach_seconds < 600
          )
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} drops history that its clients have not compacted'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratehistorycut'

      - alert: QuorateDamage
        expr: |
          quorate_damaged_checkpoints > 0
            or ignoring (alarm) quorate_alarm_active{alarm="lacks_state"} == 1
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} found its checkpoint damaged or missing'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratedamage'

      # A disk error ends the process at once, so no counter could show it.
      - alert: QuorateRestarted
        expr: resets(quorate_process_uptime_seconds[30m]) > 0
        labels: {severity: info}
        annotations:
          summary: '{{ $labels.instance }} has restarted'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoraterestarted'
      - alert: QuorateRestarted
        expr: resets(quorate_process_uptime_seconds[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has restarted'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoraterestarted'

      # More distinct hashes than indexes means that two nodes disagree at one index.
      - alert: QuorateStatesDiffer
        expr: |
          group by (job) (
            count by (job, stride) (count_values by (job, stride) ("hash", quorate_state_hash))
              > count by (job, stride) (count_values by (job, stride) ("index", quorate_state_hash_index))
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'Nodes of {{ $labels.job }} have different data at the same index'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratestatesdiffer'

      - alert: QuorateStateWrong
        expr: quorate_alarm_active{alarm=~"state_wrong|state_replaced|states_differ|damage_found"} == 1
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has found wrong or damaged data: run quorate doctor'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratestatewrong'

      - alert: QuorateGreedyClient
        expr: quorate_alarm_active{alarm="greedy_client"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'One client of {{ $labels.instance }} holds most of a resource: run quorate doctor'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorategreedyclient'

      # The last known value counts, because an expired certificate also stops the scrapes.
      - alert: QuorateCertificateExpiring
        expr: |
          last_over_time(quorate_certificate_end_timestamp_seconds[1d]) - time() < 7 * 86400
            and on (job, instance) up
        labels: {severity: warning}
        annotations:
          summary: 'The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires soon'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratecertificateexpiring'
      - alert: QuorateCertificateExpiring
        expr: |
          last_over_time(quorate_certificate_end_timestamp_seconds[1d]) - time() < 1 * 86400
            and on (job, instance) last_over_time(quorate_alarm_active{alarm="certificate_ends"}[1d]) == 1
            and on (job, instance) up
        labels: {severity: critical}
        annotations:
          summary: 'The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires soon'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratecertificateexpiring'
