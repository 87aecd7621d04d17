# Tests of alerts.yml: promtool test rules alerts_test.yml
# Each series has one value a minute. It is normal for at least 10 minutes, and then shows the fault.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'p2pnode_state_fingerprint{job="p2pnode", instance="a", topic="main"}', values: 1x30}
      - {series: 'p2pnode_state_fingerprint{job="p2pnode", instance="b", topic="main"}', values: 1x9 2x20}
    alert_rule_test:
      - {alertname: P2PNodeStateDiverged, eval_time: 9m}
      - alertname: P2PNodeStateDiverged
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: critical, job: p2pnode, topic: main}
            exp_annotations:
              summary: "The nodes of p2pnode hold 2 different states of topic main."
              description: "Look for a partition or a full node. 'p2pnode wait converged' names the members that differ."
  - interval: 1m
    input_series:
      - {series: 'p2pnode_members{job="p2pnode", instance="a", status="alive"}', values: 2x9 1x20}
      - {series: 'p2pnode_members{job="p2pnode", instance="b", status="alive"}', values: 2x30}
    alert_rule_test:
      - {alertname: P2PNodePartitioned, eval_time: 9m}
      - alertname: P2PNodePartitioned
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: critical, job: p2pnode, instance: a, status: alive}
            exp_annotations:
              summary: "a sees only 1 live members, although more nodes are running."
              description: "Run 'p2pnode members' and 'p2pnode netcheck' on the node."
  - interval: 1m
    input_series:
      - {series: 'up{job="p2pnode", instance="a"}', values: 1x9 0x20}
    alert_rule_test:
      - {alertname: P2PNodeDown, eval_time: 9m}
      - alertname: P2PNodeDown
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: warning, job: p2pnode, instance: a}
            exp_annotations:
              summary: "a does not answer scrapes."
              description: "Check that the node is running and that metrics.listen is set."
  - interval: 1m
    input_series:
      - {series: 'p2pnode_member_transitions_total{job="p2pnode", instance="a", to="dead"}', values: 0x9 1+1x20}
      - {series: 'p2pnode_members{job="p2pnode", instance="a", status="alive"}', values: 2x30}
    alert_rule_test:
      - {alertname: P2PNodeMembersFlapping, eval_time: 9m}
      - alertname: P2PNodeMembersFlapping
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: warning, job: p2pnode, instance: a}
            exp_annotations:
              summary: "a has declared the average member dead more than three times in 15 minutes."
              description: "Look for packet loss or nodes that keep restarting. 'p2pnode members NAME' shows the cause of each change."
  - interval: 1m
    input_series:
      - {series: 'p2pnode_storage_errors_total{job="p2pnode", instance="a", state="own"}', values: 0x19 1x10}
    alert_rule_test:
      - {alertname: P2PNodeStorageErrors, eval_time: 9m}
      - alertname: P2PNodeStorageErrors
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: critical, job: p2pnode, instance: a, state: own}
            exp_annotations:
              summary: "a cannot write to its store."
              description: "Check the free space and the health of the disk with 'p2pnode health'."
  - interval: 1m
    input_series:
      - {series: 'p2pnode_state_dropped_total{job="p2pnode", instance="a", reason="replica_full"}', values: 0x19 1x10}
    alert_rule_test:
      - {alertname: P2PNodeStateFull, eval_time: 9m}
      - alertname: P2PNodeStateFull
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: warning, job: p2pnode, instance: a, reason: replica_full}
            exp_annotations:
              summary: "a refuses updates for lack of memory, so its reads may be out of date."
              description: "Delete keys, or raise state.max_memory and restart the node."
  - interval: 1m
    input_series:
      - {series: 'p2pnode_identity_conflict{job="p2pnode", instance="a"}', values: 0x9 1x20}
    alert_rule_test:
      - {alertname: P2PNodeIdentityConflict, eval_time: 9m}
      - alertname: P2PNodeIdentityConflict
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: critical, job: p2pnode, instance: a}
            exp_annotations:
              summary: "Another process has used the identity of a."
              description: "A data directory was probably copied. Give the copy a new identity, and restart this node to clear the alert."
  - interval: 1m
    input_series:
      - {series: 'p2pnode_clock_offset_seconds{job="p2pnode", instance="a"}', values: 1x9 -90x20}
    alert_rule_test:
      - {alertname: P2PNodeClockSkew, eval_time: 9m}
      - alertname: P2PNodeClockSkew
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: warning, job: p2pnode, instance: a}
            exp_annotations:
              summary: "The clock of a differs from its neighbours' by 1m 30s."
              description: "Check the machine's time synchronization."
  - interval: 1m
    input_series:
      - {series: 'p2pnode_grace_seconds{job="p2pnode", instance="a"}', values: 0x9 8x20}
    alert_rule_test:
      - {alertname: P2PNodeStarvedOfCPU, eval_time: 9m}
      - alertname: P2PNodeStarvedOfCPU
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: warning, job: p2pnode, instance: a}
            exp_annotations:
              summary: "The timers of a fire late, so it detects failures late."
              description: "Give the node more CPU or a faster disk."
  - interval: 1m
    input_series:
      - {series: 'p2pnode_consensus_has_leader{job="p2pnode", instance="a"}', values: 1x9 0x20}
      - {series: 'p2pnode_consensus_voters{job="p2pnode", instance="a"}', values: 3x30}
    alert_rule_test:
      - {alertname: P2PNodeNoConsensusLeader, eval_time: 9m}
      - alertname: P2PNodeNoConsensusLeader
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: critical, job: p2pnode, instance: a}
            exp_annotations:
              summary: "a knows no leader of the voter group, so it cannot take locks or append to the log."
              description: "Bring back a majority of the voters."
  - interval: 1m
    input_series:
      - {series: 'p2pnode_health_check{job="p2pnode", instance="a", check="storage"}', values: 1x9 2x20}
    alert_rule_test:
      - {alertname: P2PNodeUnhealthy, eval_time: 9m}
      - alertname: P2PNodeUnhealthy
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: critical, job: p2pnode, instance: a, check: storage}
            exp_annotations:
              summary: "The health check storage fails on a."
              description: "'p2pnode health' on the node names the cause and the fix."
  - interval: 1m
    input_series:
      - {series: 'p2pnode_health_check{job="p2pnode", instance="a", check="clock"}', values: 0x9 1x20}
    alert_rule_test:
      - {alertname: P2PNodeHealthWarning, eval_time: 9m}
      - alertname: P2PNodeHealthWarning
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: warning, job: p2pnode, instance: a, check: clock}
            exp_annotations:
              summary: "The health check clock warns on a."
              description: "'p2pnode health' on the node names the cause and the fix."
  - interval: 1m
    input_series:
      - {series: 'p2pnode_quota_used_ratio{job="p2pnode", instance="a", topic="main"}', values: 0.7x9 0.9x20}
    alert_rule_test:
      - {alertname: P2PNodeQuotaNearlyFull, eval_time: 9m}
      - alertname: P2PNodeQuotaNearlyFull
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: warning, job: p2pnode, instance: a, topic: main}
            exp_annotations:
              summary: "a uses 90% of its quota on topic main."
              description: "Delete keys, or write on other nodes or topics."
  - interval: 1m
    input_series:
      - {series: 'p2pnode_state_memory_bytes{job="p2pnode", instance="a"}', values: 70x9 90x20}
      - {series: 'p2pnode_state_memory_limit_bytes{job="p2pnode", instance="a"}', values: 100x30}
    alert_rule_test:
      - {alertname: P2PNodeMemoryNearlyFull, eval_time: 9m}
      - alertname: P2PNodeMemoryNearlyFull
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: warning, job: p2pnode, instance: a}
            exp_annotations:
              summary: "a uses 90% of state.max_memory."
              description: "Delete keys, or raise state.max_memory and restart the node."
  - interval: 1m
    input_series:
      - {series: 'p2pnode_access_list_used_ratio{job="p2pnode", instance="a"}', values: 0.7x9 0.9x20}
    alert_rule_test:
      - {alertname: P2PNodeAccessListNearlyFull, eval_time: 9m}
      - alertname: P2PNodeAccessListNearlyFull
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: warning, job: p2pnode, instance: a}
            exp_annotations:
              summary: "The access list of a is 90% full."
              description: "Revoke old invites and retired members, and invite short-lived machines with --ephemeral."
  - interval: 1m
    input_series:
      - {series: 'p2pnode_service_down{job="p2pnode", instance="a", service="web"}', values: _x10 1x20}
      - {series: 'p2pnode_service_down{job="p2pnode", instance="b", service="web"}', values: _x10 1x20}
    alert_rule_test:
      - {alertname: P2PNodeServiceDown, eval_time: 9m}
      - alertname: P2PNodeServiceDown
        eval_time: 27m
        exp_alerts:
          - exp_labels: {severity: critical, job: p2pnode, service: web}
            exp_annotations:
              summary: "The service web has no healthy instance in p2pnode."
              description: "'p2pnode service ls' shows the status of each instance."
