# Prometheus alert rules for Goblin. They expect job names that begin with "goblin", and a job of its
# own for each cluster and each slot map.
groups:
  - name: goblin
    rules:
      - alert: GoblinDown
        expr: up{job=~"goblin.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} cannot be scraped'
          description: Check that the server runs, and that the scrape has a valid token.

      - alert: GoblinRestarting
        expr: resets(goblin_server_uptime_seconds[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has restarted {{ $value }} times in 30 minutes'
          description: Look in its log for the cause, and in the kernel log for out-of-memory kills.

      - alert: GoblinDriveUnavailable
        expr: goblin_drives_missing + goblin_drives_retired > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has a missing or retired drive'
          description: The log names the drive. While all drives are retired, writes fail.

      - alert: GoblinReadsFailing
        expr: goblin_reads_failing == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'Reads are failing on {{ $labels.instance }}'
          description: Values that need the drive are not served, and nothing is lost. Check the kernel log, the drive and its file system. The server recovers by itself.

      - alert: GoblinWritesFailing
        expr: goblin_writes_failing == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'Writes are failing on {{ $labels.instance }}'
          description: Writes are refused or not durable. Check the kernel log, the drive and its file system. The server recovers by itself.

      - alert: GoblinDeviceErrors
        expr: increase(goblin_read_errors_total[15m]) + increase(goblin_write_errors_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has failed reads or writes'
          description: Check the kernel log, the health of the drive and the free space of its file system.

      - alert: GoblinCorruptData
        expr: increase(goblin_checksum_errors_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has found corrupt data'
          description: Corrupt data is not served. Check the drive, and run goblin check on the closed store.

      - alert: GoblinConnectionsNearLimit
        expr: goblin_server_connections / goblin_server_connections_limit > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its connections'
          description: Raise --connections or the limit on open files.

      - alert: GoblinRefusingConnections
        expr: rate(goblin_server_rejected_total[2m]) > 0 or goblin_server_accepting == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} keeps new connections out'
          description: The "limit reached" lines of its log name the limit.

      - alert: GoblinWritesThrottled
        expr: rate(goblin_puts_delayed_total[5m]) / rate(goblin_puts_total[5m]) > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} delays {{ $value | humanizePercentage }} of its writes'
          description: Garbage collection is not keeping up. Enlarge the store or write less.

      # A cache is normally full, and a cluster node has its quota.
      - alert: GoblinStoreNearlyFull
        expr: >-
          goblin_disk_fill_permille / 1000 > 0.85 and goblin_store_mode == 1
          unless goblin_cluster_ready
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has filled {{ $value | humanizePercentage }} of its store'
          description: At 100%, writes are refused. Delete objects, or enlarge the store with goblin resize.

      - alert: GoblinMemoryNearlyFull
        expr: >-
          goblin_memory_fill_permille / 1000 > 0.85 and goblin_store_mode == 1
          unless goblin_cluster_ready
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Keys take {{ $value | humanizePercentage }} of the memory for keys of {{ $labels.instance }}'
          description: Near 100%, new keys are refused. Delete objects, or raise --memory.

      - alert: GoblinOriginFailing
        expr: >-
          rate(goblin_server_origin_failures_total[5m])
          / rate(goblin_server_origin_requests_total[5m]) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the origin requests of {{ $labels.instance }} fail'
          description: Check the origin and the network path to it.

      - alert: GoblinCertificateExpiring
        expr: (goblin_server_certificate_expiry_seconds > 0) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: 'A serving certificate of {{ $labels.instance }} has less than 14 days left'
          description: Clients will refuse to connect. Renew the files of --certificate and send SIGHUP.

      - alert: GoblinSlotMapOutdated
        expr: >-
          (goblin_server_slot_generation > 0)
          < on (job) group_left max by (job) (goblin_server_slot_generation)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} still has generation {{ $value }} of the slot map'
          description: It may serve stale values. Give it the current file of --redis-slots and send SIGHUP.

  - name: goblin-cluster
    rules:
      - alert: GoblinClusterNoLeader
        expr: goblin_cluster_leader_id == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} knows no leader'
          description: This node cannot reach a majority of the voters. Check the other nodes and the peer network.

      - alert: GoblinClusterNodeNotReady
        expr: goblin_cluster_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} is not serving data'
          description: goblin cluster status shows whether it is catching up or receiving a full copy.

      - alert: GoblinClusterDiskStalled
        expr: goblin_cluster_stalled == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The disk of {{ $labels.instance }} does not answer'
          description: Check the kernel log, the drive, and whether the file system is frozen.

      - alert: GoblinClusterPeerUnavailable
        expr: goblin_cluster_peer_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Node {{ $labels.peer }} of {{ $labels.job }} is unreachable or not ready'
          description: If it is a voter, the cluster survives one failure fewer. Restart or replace the node.

      - alert: GoblinClusterPeerLagging
        expr: goblin_cluster_peer_lag_entries > 1000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Node {{ $labels.peer }} of {{ $labels.job }} is {{ $value }} entries behind'
          description: Check its drive and its link to the leader.

      - alert: GoblinClusterLeaderChanges
        expr: sum by (job) (increase(goblin_cluster_elections_total[15m])) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The leader of {{ $labels.job }} changes often'
          description: Unless nodes are being restarted, check the peer network and the drives, or raise --election-timeout.

      - alert: GoblinClusterRequestsFailing
        expr: >-
          rate(goblin_cluster_refused_unavailable_total[2m])
          + rate(goblin_cluster_refused_overload_total[2m])
          + rate(goblin_cluster_unknown_outcomes_total[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} is failing requests'
          description: The node is overloaded or has no quorum. The dashboard shows the errors by reason.

      - alert: GoblinClusterPeerCertificateExpiring
        expr: (goblin_cluster_peer_certificate_expiry_seconds > 0) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: 'The peer certificate of {{ $labels.instance }} has less than 14 days left'
          description: Other nodes will refuse to connect. Renew --peer-cert and send SIGHUP.

      - alert: GoblinClusterPeerCACertificateExpiring
        expr: (goblin_cluster_peer_ca_certificate_expiry_seconds > 0) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: 'A peer CA certificate of {{ $labels.instance }} has less than 14 days left'
          description: Nodes will refuse to connect. Renew or remove it in --peer-ca and send SIGHUP.

      - alert: GoblinClusterQuotaNearlyUsed
        expr: >-
          max by (job) (goblin_cluster_bytes / goblin_cluster_quota_bytes) > 0.85
          or max by (job) (goblin_cluster_keys / goblin_cluster_quota_keys) > 0.85
          or max by (job) (goblin_cluster_key_bytes / goblin_cluster_quota_key_bytes) > 0.85
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} has used {{ $value | humanizePercentage }} of its quota'
          description: At the quota, writes are refused. Delete keys, or resize the nodes.
