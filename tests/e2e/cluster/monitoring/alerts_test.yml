# Cases for `promtool test rules`. In each, the instance "bad" must fire the alert and "good" must not.
rule_files: [../../../../packaging/monitoring/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="goblin",instance="bad"}', values: '0x30'}
      - {series: 'up{job="goblin",instance="good"}', values: '1 0 1x28'}
      - {series: 'up{job="other",instance="good"}', values: '0x30'}
    alert_rule_test:
      - alertname: GoblinDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: goblin, instance: bad}
            exp_annotations:
              summary: bad cannot be scraped
              description: Check that the server runs, and that the scrape has a valid token.

  - interval: 1m
    input_series:
      - {series: 'goblin_server_uptime_seconds{job="goblin",instance="bad"}', values: '90 5 65 5 65 5'}
      - {series: 'goblin_server_uptime_seconds{job="goblin",instance="good"}', values: '90 5 65 125 185 245'}
    alert_rule_test:
      - alertname: GoblinRestarting
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: bad has restarted 3 times in 30 minutes
              description: Look in its log for the cause, and in the kernel log for out-of-memory kills.

  - interval: 1m
    input_series:
      - {series: 'goblin_drives_missing{job="goblin",instance="bad"}', values: '1x30'}
      - {series: 'goblin_drives_missing{job="goblin",instance="good"}', values: '0x30'}
      - {series: 'goblin_drives_retired{job="goblin",instance="bad"}', values: '0x30'}
      - {series: 'goblin_drives_retired{job="goblin",instance="good"}', values: '1 1 0x28'}
    alert_rule_test:
      - alertname: GoblinDriveUnavailable
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: goblin, instance: bad}
            exp_annotations:
              summary: bad has a missing or retired drive
              description: The log names the drive. While all drives are retired, writes fail.

  - interval: 1m
    input_series:
      - {series: 'goblin_drives_missing{job="goblin",instance="bad"}', values: '0x30'}
      - {series: 'goblin_drives_missing{job="goblin",instance="good"}', values: '0x30'}
      - {series: 'goblin_drives_retired{job="goblin",instance="bad"}', values: '1x30'}
      - {series: 'goblin_drives_retired{job="goblin",instance="good"}', values: '0x30'}
    alert_rule_test:
      - alertname: GoblinDriveUnavailable
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: goblin, instance: bad}
            exp_annotations:
              summary: bad has a missing or retired drive
              description: The log names the drive. While all drives are retired, writes fail.

  - interval: 1m
    input_series:
      - {series: 'goblin_reads_failing{job="goblin",instance="bad"}', values: '0 1x5'}
      - {series: 'goblin_reads_failing{job="goblin",instance="good"}', values: '1 1 1 0x3'}
    alert_rule_test:
      - alertname: GoblinReadsFailing
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, job: goblin, instance: bad}
            exp_annotations:
              summary: Reads are failing on bad
              description: Values that need the drive are not served, and nothing is lost. Check the kernel log, the drive and its file system. The server recovers by itself.

  - interval: 1m
    input_series:
      - {series: 'goblin_writes_failing{job="goblin",instance="bad"}', values: '0 1x5'}
      - {series: 'goblin_writes_failing{job="goblin",instance="good"}', values: '1 1 1 0x3'}
    alert_rule_test:
      - alertname: GoblinWritesFailing
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, job: goblin, instance: bad}
            exp_annotations:
              summary: Writes are failing on bad
              description: Writes are refused or not durable. Check the kernel log, the drive and its file system. The server recovers by itself.

  - interval: 1m
    input_series:
      - {series: 'goblin_read_errors_total{job="goblin",instance="bad"}', values: '0 0 1x5'}
      - {series: 'goblin_read_errors_total{job="goblin",instance="good"}', values: '7x7'}
      - {series: 'goblin_write_errors_total{job="goblin",instance="bad"}', values: '0x7'}
      - {series: 'goblin_write_errors_total{job="goblin",instance="good"}', values: '7x7'}
    alert_rule_test:
      - alertname: GoblinDeviceErrors
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: bad has failed reads or writes
              description: Check the kernel log, the health of the drive and the free space of its file system.

  - interval: 1m
    input_series:
      - {series: 'goblin_read_errors_total{job="goblin",instance="bad"}', values: '0x7'}
      - {series: 'goblin_read_errors_total{job="goblin",instance="good"}', values: '0x7'}
      - {series: 'goblin_write_errors_total{job="goblin",instance="bad"}', values: '0 0 1x5'}
      - {series: 'goblin_write_errors_total{job="goblin",instance="good"}', values: '0x7'}
    alert_rule_test:
      - alertname: GoblinDeviceErrors
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: bad has failed reads or writes
              description: Check the kernel log, the health of the drive and the free space of its file system.

  - interval: 1m
    input_series:
      - {series: 'goblin_checksum_errors_total{job="goblin",instance="bad"}', values: '0 0 1x5'}
      - {series: 'goblin_checksum_errors_total{job="goblin",instance="good"}', values: '7x7'}
    alert_rule_test:
      - alertname: GoblinCorruptData
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: bad has found corrupt data
              description: Corrupt data is not served. Check the drive, and run goblin check on the closed store.

  - interval: 1m
    input_series:
      - {series: 'goblin_server_connections{job="goblin",instance="bad"}', values: '95x30'}
      - {series: 'goblin_server_connections{job="goblin",instance="good"}', values: '90x30'}
      - {series: 'goblin_server_connections_limit{job="goblin",instance="bad"}', values: '100x30'}
      - {series: 'goblin_server_connections_limit{job="goblin",instance="good"}', values: '100x30'}
    alert_rule_test:
      - alertname: GoblinConnectionsNearLimit
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: bad uses 95% of its connections
              description: Raise --connections or the limit on open files.

  - interval: 1m
    input_series:
      - {series: 'goblin_server_rejected_total{job="goblin",instance="bad"}', values: '0+5x30'}
      - {series: 'goblin_server_rejected_total{job="goblin",instance="good"}', values: '0 5x29'}
    alert_rule_test:
      - alertname: GoblinRefusingConnections
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, job: goblin, instance: bad}
            exp_annotations:
              summary: bad keeps new connections out
              description: The "limit reached" lines of its log name the limit.

  - interval: 1m
    input_series:
      - {series: 'goblin_server_accepting{job="goblin",instance="bad"}', values: '0x30'}
      - {series: 'goblin_server_accepting{job="goblin",instance="good"}', values: '0 0 1x28'}
    alert_rule_test:
      - alertname: GoblinRefusingConnections
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, job: goblin, instance: bad}
            exp_annotations:
              summary: bad keeps new connections out
              description: The "limit reached" lines of its log name the limit.

  - interval: 1m
    input_series:
      - {series: 'goblin_puts_delayed_total{job="goblin",instance="bad"}', values: '0+25x30'}
      - {series: 'goblin_puts_delayed_total{job="goblin",instance="good"}', values: '0+5x30'}
      - {series: 'goblin_puts_total{job="goblin",instance="bad"}', values: '0+100x30'}
      - {series: 'goblin_puts_total{job="goblin",instance="good"}', values: '0+100x30'}
    alert_rule_test:
      - alertname: GoblinWritesThrottled
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: bad delays 25% of its writes
              description: Garbage collection is not keeping up. Enlarge the store or write less.

  - interval: 1m
    input_series:
      - {series: 'goblin_server_origin_failures_total{job="goblin",instance="bad"}', values: '0+25x30'}
      - {series: 'goblin_server_origin_failures_total{job="goblin",instance="good"}', values: '0x30'}
      - {series: 'goblin_server_origin_requests_total{job="goblin",instance="bad"}', values: '0+100x30'}
      - {series: 'goblin_server_origin_requests_total{job="goblin",instance="good"}', values: '0x30'}
    alert_rule_test:
      - alertname: GoblinOriginFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: 25% of the origin requests of bad fail
              description: Check the origin and the network path to it.

  - interval: 1m
    input_series:
      - {series: 'goblin_cluster_leader_id{job="goblin",instance="bad"}', values: '0x5'}
      - {series: 'goblin_cluster_leader_id{job="goblin",instance="good"}', values: '1 1 0 2 2'}
    alert_rule_test:
      - alertname: GoblinClusterNoLeader
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: goblin, instance: bad}
            exp_annotations:
              summary: bad knows no leader
              description: This node cannot reach a majority of the voters. Check the other nodes and the peer network.

  - interval: 1m
    input_series:
      - {series: 'goblin_cluster_ready{job="goblin",instance="bad"}', values: '0x30'}
      - {series: 'goblin_cluster_ready{job="goblin",instance="good"}', values: '0x5 1x25'}
    alert_rule_test:
      - alertname: GoblinClusterNodeNotReady
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: bad is not serving data
              description: goblin cluster status shows whether it is catching up or receiving a full copy.

  - interval: 1m
    input_series:
      - {series: 'goblin_cluster_peer_ready{job="goblin",instance="bad",peer="2"}', values: '0x30'}
      - {series: 'goblin_cluster_peer_ready{job="goblin",instance="good",peer="2"}', values: '0 0 1x28'}
    alert_rule_test:
      - alertname: GoblinClusterPeerUnavailable
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad, peer: '2'}
            exp_annotations:
              summary: Node 2 of goblin is unreachable or not ready
              description: If it is a voter, the cluster survives one failure fewer. Restart or replace the node.

  - interval: 1m
    input_series:
      - {series: 'goblin_cluster_peer_lag_entries{job="goblin",instance="bad",peer="2"}', values: '5000x30'}
      - {series: 'goblin_cluster_peer_lag_entries{job="goblin",instance="good",peer="2"}', values: '20x30'}
    alert_rule_test:
      - alertname: GoblinClusterPeerLagging
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad, peer: '2'}
            exp_annotations:
              summary: Node 2 of goblin is 5000 entries behind
              description: Check its drive and its link to the leader.

  - interval: 1m
    input_series:
      - {series: 'goblin_cluster_elections_total{job="goblin-bad",instance="bad"}', values: '0+1x30'}
      - {series: 'goblin_cluster_elections_total{job="goblin-good",instance="good"}', values: '0 1x29'}
    alert_rule_test:
      - alertname: GoblinClusterLeaderChanges
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin-bad}
            exp_annotations:
              summary: The leader of goblin-bad changes often
              description: Unless nodes are being restarted, check the peer network and the drives, or raise --election-timeout.

  - interval: 1m
    input_series:
      - {series: 'goblin_cluster_refused_unavailable_total{job="goblin",instance="bad"}', values: '0+5x30'}
      - {series: 'goblin_cluster_refused_unavailable_total{job="goblin",instance="good"}', values: '0 5x29'}
      - {series: 'goblin_cluster_refused_overload_total{job="goblin",instance="bad"}', values: '0x30'}
      - {series: 'goblin_cluster_refused_overload_total{job="goblin",instance="good"}', values: '0 5x29'}
      - {series: 'goblin_cluster_unknown_outcomes_total{job="goblin",instance="bad"}', values: '0x30'}
      - {series: 'goblin_cluster_unknown_outcomes_total{job="goblin",instance="good"}', values: '0 5x29'}
    alert_rule_test:
      - alertname: GoblinClusterRequestsFailing
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: bad is failing requests
              description: The node is overloaded or has no quorum. The dashboard shows the errors by reason.

  - interval: 1m
    input_series:
      - {series: 'goblin_cluster_refused_unavailable_total{job="goblin",instance="bad"}', values: '0x30'}
      - {series: 'goblin_cluster_refused_unavailable_total{job="goblin",instance="good"}', values: '0 5x29'}
      - {series: 'goblin_cluster_refused_overload_total{job="goblin",instance="bad"}', values: '0+5x30'}
      - {series: 'goblin_cluster_refused_overload_total{job="goblin",instance="good"}', values: '0 5x29'}
      - {series: 'goblin_cluster_unknown_outcomes_total{job="goblin",instance="bad"}', values: '0x30'}
      - {series: 'goblin_cluster_unknown_outcomes_total{job="goblin",instance="good"}', values: '0 5x29'}
    alert_rule_test:
      - alertname: GoblinClusterRequestsFailing
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: bad is failing requests
              description: The node is overloaded or has no quorum. The dashboard shows the errors by reason.

  - interval: 1m
    input_series:
      - {series: 'goblin_cluster_refused_unavailable_total{job="goblin",instance="bad"}', values: '0x30'}
      - {series: 'goblin_cluster_refused_unavailable_total{job="goblin",instance="good"}', values: '0 5x29'}
      - {series: 'goblin_cluster_refused_overload_total{job="goblin",instance="bad"}', values: '0x30'}
      - {series: 'goblin_cluster_refused_overload_total{job="goblin",instance="good"}', values: '0 5x29'}
      - {series: 'goblin_cluster_unknown_outcomes_total{job="goblin",instance="bad"}', values: '0+5x30'}
      - {series: 'goblin_cluster_unknown_outcomes_total{job="goblin",instance="good"}', values: '0 5x29'}
    alert_rule_test:
      - alertname: GoblinClusterRequestsFailing
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: bad is failing requests
              description: The node is overloaded or has no quorum. The dashboard shows the errors by reason.

  - interval: 1m
    input_series:
      - {series: 'goblin_cluster_bytes{job="goblin-bad",instance="bad"}', values: '90x30'}
      - {series: 'goblin_cluster_bytes{job="goblin-good",instance="good"}', values: '80x30'}
      - {series: 'goblin_cluster_quota_bytes{job="goblin-bad",instance="bad"}', values: '100x30'}
      - {series: 'goblin_cluster_quota_bytes{job="goblin-good",instance="good"}', values: '100x30'}
    alert_rule_test:
      - alertname: GoblinClusterQuotaNearlyUsed
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin-bad}
            exp_annotations:
              summary: goblin-bad has used 90% of its quota
              description: At the quota, writes are refused. Delete keys, or resize the nodes.

  - interval: 1m
    input_series:
      - {series: 'goblin_cluster_keys{job="goblin-bad",instance="bad"}', values: '90x30'}
      - {series: 'goblin_cluster_keys{job="goblin-good",instance="good"}', values: '80x30'}
      - {series: 'goblin_cluster_quota_keys{job="goblin-bad",instance="bad"}', values: '100x30'}
      - {series: 'goblin_cluster_quota_keys{job="goblin-good",instance="good"}', values: '100x30'}
    alert_rule_test:
      - alertname: GoblinClusterQuotaNearlyUsed
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin-bad}
            exp_annotations:
              summary: goblin-bad has used 90% of its quota
              description: At the quota, writes are refused. Delete keys, or resize the nodes.

  - interval: 1m
    input_series:
      - {series: 'goblin_cluster_key_bytes{job="goblin-bad",instance="bad"}', values: '90x30'}
      - {series: 'goblin_cluster_key_bytes{job="goblin-good",instance="good"}', values: '80x30'}
      - {series: 'goblin_cluster_quota_key_bytes{job="goblin-bad",instance="bad"}', values: '100x30'}
      - {series: 'goblin_cluster_quota_key_bytes{job="goblin-good",instance="good"}', values: '100x30'}
    alert_rule_test:
      - alertname: GoblinClusterQuotaNearlyUsed
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin-bad}
            exp_annotations:
              summary: goblin-bad has used 90% of its quota
              description: At the quota, writes are refused. Delete keys, or resize the nodes.

  - interval: 1m
    input_series:
      - {series: 'goblin_disk_fill_permille{job="goblin",instance="bad"}', values: '900x30'}
      - {series: 'goblin_store_mode{job="goblin",instance="bad"}', values: '1x30'}
      - {series: 'goblin_disk_fill_permille{job="goblin",instance="good"}', values: '800x30'}
      - {series: 'goblin_store_mode{job="goblin",instance="good"}', values: '1x30'}
      - {series: 'goblin_disk_fill_permille{job="goblin-cache",instance="good"}', values: '1000x30'}
      - {series: 'goblin_store_mode{job="goblin-cache",instance="good"}', values: '0x30'}
      - {series: 'goblin_disk_fill_permille{job="goblin-cluster",instance="good"}', values: '900x30'}
      - {series: 'goblin_store_mode{job="goblin-cluster",instance="good"}', values: '1x30'}
      - {series: 'goblin_cluster_ready{job="goblin-cluster",instance="good"}', values: '1x30'}
    alert_rule_test:
      - alertname: GoblinStoreNearlyFull
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: bad has filled 90% of its store
              description: At 100%, writes are refused. Delete objects, or enlarge the store with goblin resize.

  - interval: 1m
    input_series:
      - {series: 'goblin_memory_fill_permille{job="goblin",instance="bad"}', values: '900x30'}
      - {series: 'goblin_store_mode{job="goblin",instance="bad"}', values: '1x30'}
      - {series: 'goblin_memory_fill_permille{job="goblin",instance="good"}', values: '700x30'}
      - {series: 'goblin_store_mode{job="goblin",instance="good"}', values: '1x30'}
      - {series: 'goblin_memory_fill_permille{job="goblin-cache",instance="good"}', values: '900x30'}
      - {series: 'goblin_store_mode{job="goblin-cache",instance="good"}', values: '0x30'}
    alert_rule_test:
      - alertname: GoblinMemoryNearlyFull
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: Keys take 90% of the memory for keys of bad
              description: Near 100%, new keys are refused. Delete objects, or raise --memory.

  # The clock starts at 0, and 14 days are 1209600 s.
  - interval: 1m
    input_series:
      - {series: 'goblin_server_certificate_expiry_seconds{job="goblin",instance="bad"}', values: '1209900x30'}
      - {series: 'goblin_server_certificate_expiry_seconds{job="goblin",instance="good"}', values: '2000000x30'}
      - {series: 'goblin_server_certificate_expiry_seconds{job="goblin",instance="plain"}', values: '0x30'}
      - {series: 'goblin_server_certificate_expiry_seconds{job="goblin",instance="renewed"}', values: '1209900x7 9000000x22'}
      - {series: 'goblin_cluster_peer_certificate_expiry_seconds{job="goblin",instance="bad"}', values: '1209900x30'}
      - {series: 'goblin_cluster_peer_certificate_expiry_seconds{job="goblin",instance="good"}', values: '2000000x30'}
      - {series: 'goblin_cluster_peer_certificate_expiry_seconds{job="goblin",instance="plain"}', values: '0x30'}
      - {series: 'goblin_cluster_peer_certificate_expiry_seconds{job="goblin",instance="renewed"}', values: '1209900x7 9000000x22'}
      - {series: 'goblin_cluster_peer_ca_certificate_expiry_seconds{job="goblin",instance="bad"}', values: '1209900x30'}
      - {series: 'goblin_cluster_peer_ca_certificate_expiry_seconds{job="goblin",instance="good"}', values: '2000000x30'}
      - {series: 'goblin_cluster_peer_ca_certificate_expiry_seconds{job="goblin",instance="plain"}', values: '0x30'}
      - {series: 'goblin_cluster_peer_ca_certificate_expiry_seconds{job="goblin",instance="renewed"}', values: '1209900x7 9000000x22'}
    alert_rule_test:
      - alertname: GoblinCertificateExpiring
        eval_time: 4m
      - alertname: GoblinCertificateExpiring
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: A serving certificate of bad has less than 14 days left
              description: Clients will refuse to connect. Renew the files of --certificate and send SIGHUP.
      - alertname: GoblinClusterPeerCertificateExpiring
        eval_time: 4m
      - alertname: GoblinClusterPeerCertificateExpiring
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: The peer certificate of bad has less than 14 days left
              description: Other nodes will refuse to connect. Renew --peer-cert and send SIGHUP.
      - alertname: GoblinClusterPeerCACertificateExpiring
        eval_time: 4m
      - alertname: GoblinClusterPeerCACertificateExpiring
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: A peer CA certificate of bad has less than 14 days left
              description: Nodes will refuse to connect. Renew or remove it in --peer-ca and send SIGHUP.

  - interval: 1m
    input_series:
      - {series: 'goblin_cluster_stalled{job="goblin",instance="bad"}', values: '1x30'}
      - {series: 'goblin_cluster_stalled{job="goblin",instance="good"}', values: '0x4 1 0x24'}
    alert_rule_test:
      - alertname: GoblinClusterDiskStalled
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: goblin, instance: bad}
            exp_annotations:
              summary: The disk of bad does not answer
              description: Check the kernel log, the drive, and whether the file system is frozen.

  - interval: 1m
    input_series:
      - {series: 'goblin_server_slot_generation{job="goblin",instance="bad"}', values: '1x30'}
      - {series: 'goblin_server_slot_generation{job="goblin",instance="first"}', values: '2x30'}
      - {series: 'goblin_server_slot_generation{job="goblin",instance="good"}', values: '1x3 2x26'}
      - {series: 'goblin_server_slot_generation{job="goblin",instance="unmapped"}', values: '0x30'}
      - {series: 'goblin_server_slot_generation{job="goblin-other",instance="good"}', values: '7x30'}
    alert_rule_test:
      - alertname: GoblinSlotMapOutdated
        eval_time: 3m
      - alertname: GoblinSlotMapOutdated
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: goblin, instance: bad}
            exp_annotations:
              summary: bad still has generation 1 of the slot map
              description: It may serve stale values. Give it the current file of --redis-slots and send SIGHUP.
