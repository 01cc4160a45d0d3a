# Prometheus alerts for Quorate. Use one job per cluster, with "quorate" in its name.
# The alerts in docs/monitoring.md are generated from this file. To get clickable links, set the
# external label `quorate_docs` to the URL of the directory that has that page.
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
          description: |-
            Prometheus has no job with `quorate` in its name, or a job has no targets, so no other alert can fire. Check
            the scrape configuration and service discovery. After removing a cluster, silence this alert for a day.
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratenotscraped'

      - alert: QuorateAllNodesDown
        expr: max by (job) (up{job=~".*quorate.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'No node of {{ $labels.job }} can be scraped'
          description: |-
            Every scrape fails. Run `quorate doctor`. If it reaches the nodes, read the error on Prometheus's targets
            page: the token or a certificate may have expired.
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
          description: |-
            At most half of the voters are up, so no write can succeed. Start the nodes that `quorate doctor` names.
          see_also: 'docs/incidents/quorum.md#a-lost-majority'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratenoquorum'

      - alert: QuorateNoLeader
        expr: quorate_raft_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} knows no leader'
          description: |-
            A node knows no leader. If only one node reports this, it is cut off: check its peer address and its log. If
            all nodes do, the cluster has lost its majority.
          see_also: 'docs/incidents/quorum.md#a-lost-majority'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratenoleader'

      - alert: QuorateTwoClusters
        expr: quorate_cluster_split == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has a peer in another cluster'
          description: |-
            The nodes form two clusters. Do not delete any data directory.
          see_also: 'docs/incidents/quorum.md#two-clusters'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratetwoclusters'

      - alert: QuorateMemberDown
        expr: max by (job, member) (quorate_cluster_member_up) == 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: 'Member {{ $labels.member }} of {{ $labels.job }} is down'
          description: |-
            The leader does not count a member as up. `quorate doctor` gives the reason. Start the node, or replace it.
          see_also: 'docs/operate/members.md#replace-a-member'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratememberdown'

      # A cluster of one has chosen that risk.
      - alert: QuorateNextFailureStopsWrites
        expr: max by (job) (quorate_cluster_may_lose) == 0 and max by (job) (quorate_cluster_voters) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} may lose no more voters'
          description: |-
            A cluster of several voters is one failure away from losing its quorum. Do not stop any node. Run
            `quorate doctor`.
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratenextfailurestopswrites'

      - alert: QuorateNodeNotScraped
        expr: up{job=~".*quorate.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot be scraped'
          description: |-
            A node's scrapes fail, so it is either down or unmonitored. Prometheus's targets page shows the error.
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratenodenotscraped'

      - alert: QuorateLinkDown
        expr: |
          quorate_peer_connected == 0
            and on (job, peer) label_replace(quorate_node_info, "peer", "$1", "member", "(.+)")
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot reach member {{ $labels.peer }}, which is running'
          description: |-
            Two running members have no connection. Writes may continue, but the next election may fail. Check the
            firewall between their peer addresses, and their logs for refused certificates.
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratelinkdown'

      - alert: QuorateLeaderChanges
        expr: max by (job) (quorate_recent_failovers or quorate_recent_leader_changes) >= 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The leader of {{ $labels.job }} changes often'
          description: |-
            There were 4 failovers in 15 minutes. Transfers and clean restarts do not count. Look for slow syncs, CPU
            starvation, or round trips that are too long for `raft.election_timeout_ms`. A leader logs why it steps
            down.
          see_also: 'docs/incidents/clients.md#the-leader-changes-often'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateleaderchanges'

      - alert: QuorateFollowerBehind
        expr: quorate_follower_lag_seconds > 60 and quorate_peer_connected == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'Member {{ $labels.peer }} of {{ $labels.job }} is over a minute behind'
          description: |-
            A connected follower lacks entries that are over 60 seconds old. Unless `quorate status` shows a snapshot in
            progress, check the follower's disk, and the bandwidth and MTU of its link.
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
          description: &requests-failing |-
            Over 1 % of an operation's requests fail (critical: over 5 %). `quorate_client_errors_total` has the cause.
            The code `overloaded` means a full store, disk or queue.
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
          description: *requests-failing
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
          description: |-
            Over 0.1 % of an operation's requests time out or lose their leader. Clients without a session cannot tell
            whether their write happened. Look for leader changes and slow disks.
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
          description: |-
            An operation's 99th percentile latency exceeds 150 ms. The dashboard shows whether the time goes to syncs,
            round trips or applying. Raise the threshold for a cluster that spans continents.
          see_also: 'docs/incidents/clients.md#slow-requests'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateslowrequests'

      - alert: QuorateSlowDisk
        expr: |
          histogram_quantile(0.99, rate(quorate_log_sync_duration_seconds_bucket[5m])) > 0.5
            or ignoring (alarm) quorate_alarm_active{alarm="slow_disk"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Log syncs are slow on {{ $labels.instance }}'
          description: &slow-disk |-
            The 99th percentile of log syncs exceeds 0.5 s (critical: 1 s), or a node has the alarm `slow_disk`. Measure
            the disk with `quorate fsync DIRECTORY`, and move other load off it.
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateslowdisk'
      - alert: QuorateSlowDisk
        expr: histogram_quantile(0.99, rate(quorate_log_sync_duration_seconds_bucket[5m])) > 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: 'Log syncs are slow on {{ $labels.instance }}'
          description: *slow-disk
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateslowdisk'

      # A sync that never ends is in no histogram.
      - alert: QuorateDiskHangs
        expr: quorate_alarm_active{alarm="disk_hangs"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The disk of {{ $labels.instance }} does not respond'
          description: |-
            A node's disk does not respond. Check the kernel's log. If the disk does not come back, replace the member.
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratediskhangs'

      - alert: QuorateThreadStuck
        expr: quorate_alarm_active{alarm=~"thread_stuck|upkeep_stuck"} == 1
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has a stuck thread: restart it'
          description: |-
            A node has a stuck thread, which `quorate doctor` names. Restart the node, and report the bug with the
            node's log.
          see_also: 'docs/incidents/node.md#a-node-hangs'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratethreadstuck'

      - alert: QuorateDirectoryLost
        expr: quorate_alarm_active{alarm="directory_lost"} == 1
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has lost its data directory: do not stop it'
          description: |-
            A node has lost its data directory. Do not stop the node before you know that the data is safe elsewhere.
          see_also: 'docs/incidents/node.md#a-lost-data-directory'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratedirectorylost'

      - alert: QuorateValuesDamaged
        expr: quorate_alarm_active{alarm="values_damaged"} == 1
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has damaged values: check its disk'
          description: |-
            A node has damaged or missing old values, but still serves all keys. Check its disk.
          see_also: 'docs/incidents/damage.md#damaged-old-values'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratevaluesdamaged'

      - alert: QuorateCannotRestart
        expr: quorate_alarm_active{alarm=~"cannot_restart|cannot_reconnect"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} would not come back after a restart or a broken link'
          description: |-
            A node's configuration, certificates or secret are unusable, or new connections to a peer fail. The node
            works only until a restart or a broken link. `quorate doctor` names the cause.
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratecannotrestart'

      - alert: QuorateWrongMembers
        expr: quorate_alarm_active{alarm="not_members"} == 1
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} lists nodes that are not members'
          description: |-
            A node's configuration lists nodes that are not members, so the cluster may tolerate fewer failures than you
            think. Add those nodes, or remove their `[[node]]` entries.
          see_also: 'docs/operate/members.md#add-a-member'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratewrongmembers'

      - alert: QuorateDuplicateMember
        expr: max by (job) (quorate_alarm_active{alarm="duplicate_member"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'Two processes claim to be one member of {{ $labels.job }}'
          description: |-
            Two processes claim to be one member, and could vote twice. `quorate doctor` shows where they connect from.
            Stop the process that runs on a copy of the data directory.
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateduplicatemember'

      - alert: QuorateClocksDiffer
        expr: max by (job) (quorate_alarm_active{alarm="clocks_differ"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The clocks of the members of {{ $labels.job }} differ by over a second'
          description: |-
            The wall clocks of two members differ by over a second. Correct the clock of the member that
            `quorate doctor` names. Reads, writes, leases and locks stay correct. But that member expires tokens and
            certificates at the wrong time, and delayed items and scheduled jobs can be early or late. If that member
            leads, the history gets wrong times, so `--at` and `rollback --to` may choose the wrong revision.
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateclocksdiffer'

      - alert: QuorateArchiveLags
        expr: max by (job) (quorate_alarm_active{alarm="archive_lags"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The archive of {{ $labels.job }} lacks recent writes'
          description: |-
            The continuous backup lacks recent writes, so a restore would lose them. `quorate status` or the archiver's
            log says why. Restart the archiver, or repair its destination. If you stopped it permanently, run
            `quorate backup forget`. If only one node has the alarm, the archiver cannot reach that node. A restored
            cluster expects the archives of the cluster that it replaces.
          see_also: 'docs/backups/restore.md#the-archive-after-a-restore'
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
          description: |-
            For 26 hours, no backup was taken from any node, and no archive was up to date. The nodes know only that a
            backup was downloaded, not where it went.
          see_also: 'docs/backups.md#save-a-backup'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratenobackup'

      - alert: QuorateDiskFilling
        expr: predict_linear(quorate_disk_free_bytes[1h], 4 * 3600) < quorate_disk_min_free_bytes
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The disk of {{ $labels.instance }} will be full within 4 hours'
          description: |-
            At the rate of the last hour, free space falls below `storage.min_free_bytes` within 4 hours. If the log and
            the checkpoint are not growing, another program is filling the disk.
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratediskfilling'

      - alert: QuorateInodesRunningOut
        expr: predict_linear(quorate_disk_free_inodes[1h], 4 * 3600) < quorate_disk_min_free_inodes
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The disk of {{ $labels.instance }} will be out of inodes within 4 hours'
          description: |-
            At the rate of the last hour, the disk runs short of inodes within 4 hours. A node has few files, so another
            program is creating them. `du --inodes -x` shows where.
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
          description: |-
            Free space is below `storage.min_free_bytes`, or few inodes are left. The node refuses writes if no other
            voter can lead.
          see_also: 'docs/incidents/space.md#a-full-disk'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratediskfull'

      - alert: QuorateQuota
        expr: max by (job) (quorate_store_size_bytes / quorate_store_quota_bytes) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The data of {{ $labels.job }} has reached 80 % of its quota'
          description: &quota |-
            The data has reached 80 % of its quota (critical: all of it, so writes that add data are refused).
            `quorate du` shows what takes the space. Delete data, or raise the quota.
          see_also: 'docs/incidents/space.md#out-of-space'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratequota'
      - alert: QuorateQuota
        expr: max by (job) (max_over_time(quorate_alarm_active{alarm="quota_reached"}[2m])) == 1
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.job }} is at its quota, and refuses writes that add data'
          description: *quota
          see_also: 'docs/incidents/space.md#out-of-space'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratequota'

      - alert: QuoratePrefixQuota
        expr: max by (job, prefix) (quorate_prefix_size_bytes / quorate_prefix_quota_bytes) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The keys under {{ $labels.prefix }} have reached 80 % of their quota'
          description: |-
            The keys under a prefix have reached 80 % of their quota. Delete keys, or raise the quota with
            `quorate quota set`.
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorateprefixquota'

      - alert: QuorateDeadItems
        expr: max by (job, queue) (quorate_queue_dead_items) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.queue "A queue" }} has {{ $value }} items that have used up their attempts'
          description: |-
            Items have used up their attempts, and are in a dead-letter queue. `quorate queue list` names the queue, and
            `quorate queue show` prints each item's last error. Retry or remove the items.
          see_also: 'docs/use/queues.md#retry-items'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratedeaditems'

      # The minimum, because a node that is cut off still sees items that are long done.
      - alert: QuorateQueueStalled
        expr: min by (job, queue) (quorate_queue_oldest_item_age_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.queue "A queue" }} has an item that has waited for a worker for over 15 minutes'
          description: |-
            A ready item has waited for over 15 minutes, so its queue has too few workers. `quorate queue list` shows
            the backlog. Raise the threshold for a queue that is emptied only now and then.
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratequeuestalled'

      - alert: QuorateLowMemory
        expr: max_over_time(quorate_alarm_active{alarm="low_memory"}[2m]) == 1
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has nearly used up its memory, so writes that add data are refused'
          description: |-
            A node has nearly used up its memory, so the leader refuses writes that add data, and slows the others. Add
            memory, or delete data.
          see_also: 'docs/operate/sizing.md#when-memory-is-short'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratelowmemory'

      - alert: QuorateLimit
        expr: quorate_limit_used_ratio >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses over 80 % of {{ $labels.limit }}'
          description: |-
            A node uses 80 % of `limits.connections` or `limits.watches`. Look for a client that leaks connections or
            watches, or raise the limit.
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
          description: |-
            A client such as Kubernetes compacts the history, and expects to find all later changes. But the nodes drop
            changes earlier, and keep less than ten minutes. That client's lists and watches can then fail as compacted.
            `quorate status` names the limit and the remedy.
          see_also: 'docs/operate/sizing.md#the-history'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratehistorycut'

      - alert: QuorateDamage
        expr: |
          quorate_damaged_checkpoints > 0
            or ignoring (alarm) quorate_alarm_active{alarm="lacks_state"} == 1
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} found its checkpoint damaged or missing'
          description: |-
            A node found its checkpoint damaged or missing, and gets the state from the leader. Check the disk. Once
            `quorate status` shows equal state hashes, delete `state.damaged-*` in the data directory to clear the
            alert.
          see_also: 'docs/incidents/damage.md#a-damaged-checkpoint'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratedamage'

      # A disk error ends the process at once, so no counter could show it.
      - alert: QuorateRestarted
        expr: resets(quorate_process_uptime_seconds[30m]) > 0
        labels: {severity: info}
        annotations:
          summary: '{{ $labels.instance }} has restarted'
          description: &restarted |-
            A node restarted in the last 30 minutes (warning: 3 times). If you did not restart it, read its log. A
            failed write to disk ends the process with exit code 74.
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoraterestarted'
      - alert: QuorateRestarted
        expr: resets(quorate_process_uptime_seconds[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has restarted'
          description: *restarted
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
          description: |-
            Two nodes have different state hashes at the same index. First check that the Prometheus job covers only one
            cluster.
          see_also: 'docs/incidents/damage.md#a-wrong-state'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratestatesdiffer'

      - alert: QuorateStateWrong
        expr: quorate_alarm_active{alarm=~"state_wrong|state_replaced|states_differ|damage_found"} == 1
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has found wrong or damaged data: run quorate doctor'
          description: |-
            A node has or had a wrong state, or has found damage in its memory or its checkpoint. `quorate doctor` says
            which, and what to do.
          see_also: 'docs/incidents/damage.md#a-wrong-state'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratestatewrong'

      - alert: QuorateGreedyClient
        expr: quorate_alarm_active{alarm="greedy_client"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'One client of {{ $labels.instance }} holds most of a resource: run quorate doctor'
          description: |-
            One token or user holds most of a resource, and is refused at its share. `quorate doctor` names the client,
            and `quorate top` shows its programs. If the client needs that much, raise the limit. The alarm also lasts
            for a minute after a node has closed connections to free memory.
          see_also: 'docs/reference/limits.md#shares'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quorategreedyclient'

      # The last known value counts, because an expired certificate also stops the scrapes.
      - alert: QuorateCertificateExpiring
        expr: |
          last_over_time(quorate_certificate_end_timestamp_seconds[1d]) - time() < 7 * 86400
            and on (job, instance) up
        labels: {severity: warning}
        annotations:
          summary: 'The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires soon'
          description: &certificate-expiring |-
            A certificate expires within 7 days (critical: within a day, and in the last quarter of its lifetime). If
            your CA issues certificates for days rather than months, keep only the critical rule.
          see_also: 'docs/operate/tls.md#renew-certificates'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratecertificateexpiring'
      - alert: QuorateCertificateExpiring
        expr: |
          last_over_time(quorate_certificate_end_timestamp_seconds[1d]) - time() < 1 * 86400
            and on (job, instance) last_over_time(quorate_alarm_active{alarm="certificate_ends"}[1d]) == 1
            and on (job, instance) up
        labels: {severity: critical}
        annotations:
          summary: 'The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires soon'
          description: *certificate-expiring
          see_also: 'docs/operate/tls.md#renew-certificates'
          runbook_url: '{{ or $externalLabels.quorate_docs "docs" }}/monitoring.md#quoratecertificateexpiring'
