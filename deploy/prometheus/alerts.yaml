# Alerts for nodes that Prometheus scrapes as the job "varve". The production guide has that job's configuration.
groups:
  - name: varve
    rules:
      - alert: VarveNodeDown
        expr: up{job="varve"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} does not answer'
          description: Start the node, and read its log.
      - alert: VarveNodeNotReady
        expr: varve_ready == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} runs, but cannot serve'
          description: Its /readyz and "varve doctor" name the cause.
      - alert: VarveNodeFault
        expr: varve_health_faults > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} is ready, but cannot serve some of its data'
          description: Its /readyz and "varve doctor" name the cause.
      - alert: VarveNodeWarning
        expr: varve_health_warnings > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} serves, but has {{ $value }} problems'
          description: Its /readyz and "varve doctor" name the cause.
      - alert: VarvePeerDisconnected
        expr: varve_peers_connected < varve_peers
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is not connected to every other node'
          description: Run "varve doctor".
      - alert: VarvePartitionOffline
        expr: max by (cluster) (varve_cluster_partitions_offline * on (job, instance) group_left (cluster) varve_node_info) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: '{{ $value }} partitions of {{ $labels.cluster }} have no leader'
          description: Run "varve partition list --unhealthy".
      - alert: VarveUnderReplicated
        expr: varve_partitions_under_replicated > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} partitions led by {{ $labels.instance }} have a replica that is not replicating'
          description: Run "varve partition list --unhealthy".
      - alert: VarveLackingReplicas
        expr: varve_cluster_partitions_lacking_replicas > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} partitions have fewer replicas than they should'
          description: Add nodes, or run "varve cluster replicate".
      - alert: VarvePartitionsAtRisk
        expr: varve_cluster_partitions_at_risk > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} partitions have a majority of their replicas in one rack'
          description: Run "varve cluster balance", with nodes in at least three racks.
      - alert: VarveDiskFailed
        expr: varve_disk_failed > 0
        labels: { severity: critical }
        annotations:
          summary: A write or fsync has failed on {{ $labels.instance }}
          description: Repair or replace the disk, then restart the node.
      - alert: VarveDiskFull
        expr: varve_disk_full > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} refuses writes because its disk is full'
          description: Lower retention, delete data or enlarge the disk.
      - alert: VarveDiskNearlyFull
        expr: varve_disk_free_bytes / varve_disk_size_bytes < 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left'
          description: Lower retention, delete data or enlarge the disk.
      - alert: VarveTierUploadLag
        expr: varve_tier_upload_lag_seconds > 600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Segments on {{ $labels.instance }} have waited {{ $value | humanizeDuration }} for their upload
          description: They stay on the disks meanwhile. Look for "tier-failed" in the node's log, or for a transaction that is still open.
      - alert: VarveTierProblem
        expr: varve_tier_problem > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The object store of {{ $labels.instance }} fails, is the wrong one, has lost objects, or has another writer
          description: Run "varve doctor", which names the cause and the remedy.
      - alert: VarveMemoryAlarm
        expr: varve_memory_alarm > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Queue publishers are blocked because {{ $labels.instance }} is low on memory
          description: varve_memory_held_bytes says what holds it. Consume, purge or delete that, or give the nodes more memory.
      - alert: VarveMemoryNearlyFull
        expr: sum without (holder) (varve_memory_held_bytes) / varve_memory_limit_bytes > 0.6
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit'
          description: The memory alarm begins at 80%. varve_memory_held_bytes says what holds it.
      - alert: VarveLimitReached
        expr: varve_descriptors_exhausted + varve_address_space_exhausted > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} is out of file descriptors or address space'
          description: Run "varve doctor" on its host.
      - alert: VarvePublishersBlocked
        expr: varve_queue_publishers_blocked > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} blocks publishers because disks are nearly full'
          description: '"varve queue list" shows which queue holds the space.'
      - alert: VarveGroupStalled
        expr: varve_group_stalled_seconds > 0
        labels: { severity: warning }
        annotations:
          summary: Group {{ $labels.group }} is behind in {{ $labels.topic }}, and has not advanced for {{ $value | humanizeDuration }}
          description: Check its consumers and the record at its offset, or delete the group if nobody needs it.
      - alert: VarveQueueStalled
        expr: varve_queue_stalled_seconds > 0
        labels: { severity: warning }
        annotations:
          summary: The oldest message of queue {{ $labels.queue }} has kept ageing for {{ $value | humanizeDuration }}
          description: Restart the consumer that holds its messages, or add consumers if they cannot keep up.
      # Dead letters and the messages of offline subscribers match too. Leave those queues out by name.
      - alert: VarveQueueUnattended
        expr: varve_queue_oldest_age_seconds > 300 and varve_queue_consumers == 0
        for: 5m
        labels: { severity: info }
        annotations:
          summary: Queue {{ $labels.queue }} has no consumer, and its oldest message has waited for {{ $value | humanizeDuration }}
          description: Start its consumer, or delete the queue if nobody needs it.
      - alert: VarveCorruption
        expr: varve_partitions_damaged > 0
        for: 1h
        labels: { severity: critical }
        annotations:
          summary: '{{ $value }} corrupted replicas on {{ $labels.instance }} are not repaired'
          description: Look for "repair-failed" in its log.
      - alert: VarveSlowFsync
        expr: histogram_quantile(0.99, rate(varve_journal_sync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The p99 of fsync on {{ $labels.instance }} is {{ $value | humanizeDuration }}
          description: Find what else uses the disk, or use a faster one.
      - alert: VarveSlowProduce
        expr: histogram_quantile(0.99, rate(varve_request_duration_seconds_bucket{request="produce"}[5m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The p99 of native produce requests on {{ $labels.instance }} is {{ $value | humanizeDuration }}
          description: Compare the fsync latency and event loop delay of all nodes.
      - alert: VarveEventLoopBlocked
        expr: nodejs_eventloop_lag_p99_seconds > 0.3 and on (job, instance) varve_node_info
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is short of CPU time'
          description: Use larger batches, or add nodes.
      - alert: VarveCertificateExpiring
        expr: varve_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
          description: '"varve doctor" on its host names the file.'
      - alert: VarveClockSkew
        expr: abs(varve_clock_skew_seconds) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}
          description: Synchronize it with NTP.
      - alert: VarveAccessDenied
        expr: rate(varve_access_denied_total[5m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The ACLs keep refusing requests on {{ $labels.instance }}
          description: The event "access-denied" in its log names the client.
      - alert: VarveConnectionsRefused
        expr: rate(varve_refused_connections_total[5m]) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} keeps refusing connections with {{ $labels.code }}'
          description: Check the clients' certificates and cluster.
