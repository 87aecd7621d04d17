# Prometheus alert rules for p2pnode. They assume one scrape job per network, whose name begins with "p2pnode", and a scrape interval of
# at most 30 s. The thresholds and durations are guesses: adjust them to your network.
# After a change, run: promtool test rules alerts_test.yml
groups:
  - name: p2pnode
    rules:
      # Nodes are scraped at different moments, so their fingerprints differ whenever writes are in flight. A node is therefore
      # reported only if its own state has also stopped changing.
      - alert: P2PNodeStateDiverged
        expr: |
          count by (job, topic) (count_values by (job, topic) ("fingerprint", p2pnode_state_fingerprint)) > 1
          and on (job, topic) changes(p2pnode_state_fingerprint[2m]) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The nodes of {{ $labels.job }} hold {{ $value }} different states of topic {{ $labels.topic }}."
          description: "Look for a partition or a full node. 'p2pnode wait converged' names the members that differ."

      - alert: P2PNodePartitioned
        expr: |
          p2pnode_members{status="alive"} < on (job) group_left count by (job) (p2pnode_members{status="alive"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} sees only {{ $value }} live members, although more nodes are running."
          description: "Run 'p2pnode members' and 'p2pnode netcheck' on the node."

      - alert: P2PNodeDown
        expr: up{job=~"p2pnode.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer scrapes."
          description: "Check that the node is running and that metrics.listen is set."

      - alert: P2PNodeMembersFlapping
        expr: |
          increase(p2pnode_member_transitions_total{to="dead"}[15m]) > on (job, instance) 3 * sum by (job, instance) (p2pnode_members)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has declared the average member dead more than three times in 15 minutes."
          description: "Look for packet loss or nodes that keep restarting. 'p2pnode members NAME' shows the cause of each change."

      - alert: P2PNodeStorageErrors
        expr: |
          increase(p2pnode_storage_errors_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its store."
          description: "Check the free space and the health of the disk with 'p2pnode health'."

      - alert: P2PNodeStateFull
        expr: |
          increase(p2pnode_state_dropped_total{reason="replica_full"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses updates for lack of memory, so its reads may be out of date."
          description: "Delete keys, or raise state.max_memory and restart the node."

      - alert: P2PNodeIdentityConflict
        expr: p2pnode_identity_conflict == 1
        labels: {severity: critical}
        annotations:
          summary: "Another process has used the identity of {{ $labels.instance }}."
          description: "A data directory was probably copied. Give the copy a new identity, and restart this node to clear the alert."

      - alert: P2PNodeClockSkew
        expr: abs(p2pnode_clock_offset_seconds) > 60 # the default of membership.max_clock_skew
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from its neighbours' by {{ $value | humanizeDuration }}."
          description: "Check the machine's time synchronization."

      - alert: P2PNodeStarvedOfCPU
        expr: p2pnode_grace_seconds > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The timers of {{ $labels.instance }} fire late, so it detects failures late."
          description: "Give the node more CPU or a faster disk."

      - alert: P2PNodeNoConsensusLeader
        expr: p2pnode_consensus_has_leader == 0 and p2pnode_consensus_voters > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader of the voter group, so it cannot take locks or append to the log."
          description: "Bring back a majority of the voters."

      - alert: P2PNodeUnhealthy
        expr: p2pnode_health_check == 2
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The health check {{ $labels.check }} fails on {{ $labels.instance }}."
          description: "'p2pnode health' on the node names the cause and the fix."

      - alert: P2PNodeHealthWarning
        expr: p2pnode_health_check == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The health check {{ $labels.check }} warns on {{ $labels.instance }}."
          description: "'p2pnode health' on the node names the cause and the fix."

      - alert: P2PNodeQuotaNearlyFull
        expr: p2pnode_quota_used_ratio >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota on topic {{ $labels.topic }}."
          description: "Delete keys, or write on other nodes or topics."

      - alert: P2PNodeMemoryNearlyFull
        expr: p2pnode_state_memory_bytes / p2pnode_state_memory_limit_bytes >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of state.max_memory."
          description: "Delete keys, or raise state.max_memory and restart the node."

      - alert: P2PNodeAccessListNearlyFull
        expr: p2pnode_access_list_used_ratio >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The access list of {{ $labels.instance }} is {{ $value | humanizePercentage }} full."
          description: "Revoke old invites and retired members, and invite short-lived machines with --ephemeral."

      - alert: P2PNodeServiceDown
        expr: max by (job, service) (p2pnode_service_down) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The service {{ $labels.service }} has no healthy instance in {{ $labels.job }}."
          description: "'p2pnode service ls' shows the status of each instance."
