# What fires, and what must not. promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 15s

tests:
  - name: a healthy cluster is quiet, also while one of its peers restarts
    interval: 15s
    input_series:
      - {series: 'lookupd_raft_has_leader{job="prod", instance="a"}', values: '1x40'}
      - {series: 'lookupd_serving{job="prod", instance="a"}', values: '1x40'}
      - {series: 'lookupd_raft_has_leader{job="prod", instance="b"}', values: '1x10 0x1 1x27'}
      - {series: 'lookupd_serving{job="prod", instance="b"}', values: '1x10 0x1 1x27'}
      - {series: 'lookupd_peer_up{job="prod", instance="a", peer="b"}', values: '1x10 0x3 1x25'}
      - {series: 'lookupd_failure_tolerance{job="prod", instance="a"}', values: '1x10 0x3 1x25'}
      - {series: 'lookupd_peers{job="prod", instance="a", suffrage="voter"}', values: '3x40'}
      - {series: 'lookupd_states_differ{job="prod", instance="a"}', values: '0x40'}
      - {series: 'lookupd_raft_leader_changes_total{job="prod", instance="a"}', values: '1x10 2x29'}
      - {series: 'lookupd_log_sync_duration_seconds_sum{job="prod", instance="a"}', values: '0+0.02x40'}
      - {series: 'lookupd_log_sync_duration_seconds_count{job="prod", instance="a"}', values: '0+10x40'}
      - {series: 'lookupd_log_sync_duration_seconds_sum{job="prod", instance="idle"}', values: '0.007x40'}
      - {series: 'lookupd_log_sync_duration_seconds_count{job="prod", instance="idle"}', values: '3x40'}
      - {series: 'lookupd_peer_lag_entries{job="prod", instance="a", peer="b"}', values: '0x10 900x3 0x25'}
      - {series: 'lookupd_orphans{job="prod", instance="a"}', values: '0x10 14x3 0x25'}
      - {series: 'lookupd_declared_pending{job="prod", instance="a"}', values: '0x10 2x2 0x26'}
      - {series: 'lookupd_limit_used_ratio{job="prod", instance="a", limit="topics"}', values: '0.79x40'}
      - {series: 'lookupd_certificate_expiry_timestamp_seconds{job="prod", instance="a"}', values: '31536000x40'}
      - {series: 'lookupd_peers{job="prod", instance="a", suffrage="foreign"}', values: '0x10 1x3 0x25'}
      - {series: 'lookupd_nsqds_missing{job="prod", instance="a"}', values: '0x10 1x3 0x25'}
      - {series: 'lookupd_lost_topics{job="prod", instance="a"}', values: '0x10 2x3 0x25'}
      - {series: 'lookupd_nsqds_without_channels{job="prod", instance="a"}', values: '0x40'}
      - {series: 'lookupd_stuck_pauses{job="prod", instance="a"}', values: '0x10 1x3 0x25'}
      - {series: 'lookupd_refused_clients{job="prod", instance="a", kind="consumer"}', values: '0x10 2x15 0x13'}
      - {series: 'lookupd_disk_low{job="prod", instance="a"}', values: '0x40'}
      - {series: 'lookupd_file_errors{job="prod", instance="a", setting="peer-tls-cert"}', values: '0x10 1x1 0x27'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}

  - name: one peer alone cannot lose one, and that is meant
    interval: 15s
    input_series:
      - {series: 'lookupd_raft_has_leader{job="dev", instance="a"}', values: '1x40'}
      - {series: 'lookupd_serving{job="dev", instance="a"}', values: '1x40'}
      - {series: 'lookupd_failure_tolerance{job="dev", instance="a"}', values: '0x40'}
      - {series: 'lookupd_peers{job="dev", instance="a", suffrage="voter"}', values: '1x40'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}

  - name: two of three are gone; another cluster is well
    interval: 15s
    input_series:
      - {series: 'lookupd_raft_has_leader{job="prod", instance="a"}', values: '0x40'}
      - {series: 'lookupd_serving{job="prod", instance="a"}', values: '0x40'}
      - {series: 'lookupd_raft_has_leader{job="other", instance="a"}', values: '1x40'}
      - {series: 'lookupd_serving{job="other", instance="a"}', values: '1x40'}
      - {series: 'lookupd_peer_up{job="prod", instance="a", peer="b"}', values: '0x40'}
      - {series: 'lookupd_peer_up{job="prod", instance="a", peer="c"}', values: '0x40'}
    alert_rule_test:
      - alertname: NoQuorum
        eval_time: 15s
      - alertname: NoQuorum
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: prod}
            exp_annotations:
              summary: No lookupd has a quorum, or none answers. Lookups answer 503, or stale data with -on-no-quorum=stale. Registrations wait.
              runbook_url: https://github.com/lookupd/lookupd/blob/main/docs/runbooks/NoQuorum.md
      - alertname: PeerDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, job: prod, peer: b}
            exp_annotations:
              summary: Peer b has been down or unable to serve for 2 minutes. If it is a voter, the cluster tolerates one failure fewer.
              runbook_url: https://github.com/lookupd/lookupd/blob/main/docs/runbooks/PeerDown.md
          - exp_labels: {severity: warning, job: prod, peer: c}
            exp_annotations:
              summary: Peer c has been down or unable to serve for 2 minutes. If it is a voter, the cluster tolerates one failure fewer.
              runbook_url: https://github.com/lookupd/lookupd/blob/main/docs/runbooks/PeerDown.md

  - name: no lookupd was ever seen
    interval: 15s
    input_series:
      - {series: 'up{job="prod", instance="a"}', values: '0x40'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="NoQuorum", alertstate="firing", severity="critical"}', value: 1}

  - name: all targets have vanished
    interval: 15s
    input_series:
      - {series: 'up{job="prod", instance="a"}', values: '1x8 stale'}
      - {series: 'lookupd_raft_has_leader{job="prod", instance="a"}', values: '1x8 stale'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - {labels: 'ALERTS{alertname="NoQuorum", alertstate="firing", severity="critical"}', value: 1}

  - name: one cluster is gone as a whole, beside one that is well and one that was given up; other programs share its job
    interval: 15s
    input_series:
      - {series: 'up{job="prod", instance="a"}', values: '1x8 0x600'}
      - {series: 'up{job="prod", instance="b"}', values: '1x4 0x604'}
      - {series: 'up{job="prod", instance="nsqd"}', values: '1x608'}
      - {series: 'up{job="other", instance="a"}', values: '1x608'}
      - {series: 'up{job="old", instance="a"}', values: '1x8 stale'}
      - {series: 'lookupd_raft_has_leader{job="prod", instance="a"}', values: '1x8 stale'}
      - {series: 'lookupd_raft_has_leader{job="prod", instance="b"}', values: '1x4 stale'}
      - {series: 'lookupd_raft_has_leader{job="other", instance="a"}', values: '1x608'}
      - {series: 'lookupd_raft_has_leader{job="old", instance="a"}', values: '1x8 stale'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: []}
      - &prodAlone
        expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - {labels: 'ALERTS{alertname="NoQuorum", alertstate="firing", severity="critical", job="prod"}', value: 1}
      - {<<: *prodAlone, eval_time: 2h}

  - name: the pods of one of two clusters are replaced, and the new ones do not come up
    interval: 15s
    input_series:
      - {series: 'up{job="prod", instance="old"}', values: '1x8 stale'}
      - {series: 'up{job="prod", instance="new"}', values: '_x9 0x40'}
      - {series: 'up{job="other", instance="a"}', values: '1x48'}
      - {series: 'up{job="other", instance="b"}', values: '0x48'}
      - {series: 'lookupd_raft_has_leader{job="prod", instance="old"}', values: '1x8 stale'}
      - {series: 'lookupd_raft_has_leader{job="other", instance="a"}', values: '1x48'}
    promql_expr_test:
      - {<<: *prodAlone}

  - name: the peers know a leader, but none of them serves
    interval: 15s
    input_series:
      - {series: 'lookupd_raft_has_leader{job="prod", instance="a"}', values: '1x40'}
      - {series: 'lookupd_serving{job="prod", instance="a"}', values: '0x40'}
    promql_expr_test:
      - {<<: *prodAlone}

  - name: the only cluster is gone
    interval: 15s
    input_series:
      - {series: 'up{job="prod", instance="a"}', values: '1x8 0x40'}
      - {series: 'lookupd_raft_has_leader{job="prod", instance="a"}', values: '1x8 stale'}
    promql_expr_test:
      - {<<: *prodAlone}

  - name: c is cut off, and thinks that the others are down
    interval: 15s
    input_series:
      - {series: 'lookupd_raft_has_leader{job="prod", instance="a"}', values: '1x40'}
      - {series: 'lookupd_serving{job="prod", instance="a"}', values: '1x40'}
      - {series: 'lookupd_raft_has_leader{job="prod", instance="c"}', values: '0x40'}
      - {series: 'lookupd_serving{job="prod", instance="c"}', values: '0x40'}
      - {series: 'lookupd_peer_up{job="prod", instance="a", peer="b"}', values: '1x40'}
      - {series: 'lookupd_peer_up{job="prod", instance="a", peer="c"}', values: '0x40'}
      - {series: 'lookupd_peer_up{job="prod", instance="b", peer="a"}', values: '1x40'}
      - {series: 'lookupd_peer_up{job="prod", instance="b", peer="c"}', values: '0x40'}
      - {series: 'lookupd_peer_up{job="prod", instance="c", peer="a"}', values: '0x40'}
      - {series: 'lookupd_peer_up{job="prod", instance="c", peer="b"}', values: '0x40'}
      - {series: 'lookupd_failure_tolerance{job="prod", instance="a"}', values: '0x40'}
      - {series: 'lookupd_failure_tolerance{job="prod", instance="c"}', values: '0x40'}
      - {series: 'lookupd_peers{job="prod", instance="a", suffrage="voter"}', values: '3x40'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - {labels: 'ALERTS{alertname="PeerDown", alertstate="firing", severity="warning", job="prod", peer="c"}', value: 1}
          - {labels: 'ALERTS{alertname="ToleranceZero", alertstate="firing", severity="critical", job="prod"}', value: 1}

  - name: c was removed and still runs; it remembers d, which is gone too
    interval: 15s
    input_series:
      - {series: 'lookupd_raft_has_leader{job="prod", instance="a"}', values: '1x40'}
      - {series: 'lookupd_serving{job="prod", instance="a"}', values: '1x40'}
      - {series: 'lookupd_raft_has_leader{job="prod", instance="c"}', values: '0x40'}
      - {series: 'lookupd_serving{job="prod", instance="c"}', values: '0x40'}
      - {series: 'lookupd_peer_up{job="prod", instance="a", peer="b"}', values: '1x40'}
      - {series: 'lookupd_peer_up{job="prod", instance="c", peer="d"}', values: '0x40'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 8m, exp_samples: []}

  - name: the leader changes four times, just after Prometheus saw the cluster for the first time; then once more
    interval: 15s
    input_series:
      - {series: 'lookupd_raft_has_leader{job="prod", instance="a"}', values: '1x40'}
      - {series: 'lookupd_raft_leader_changes_total{job="prod", instance="a"}', values: '2 4 6x20 7x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30s, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: []}
      - &changes
        expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaderChanges", alertstate="firing", severity="warning", job="prod"}', value: 1}

  - name: each leader crashes, and counts from 0 again
    interval: 15s
    input_series:
      - {series: 'lookupd_raft_has_leader{job="prod", instance="a"}', values: '1x40'}
      - {series: 'lookupd_raft_leader_changes_total{job="prod", instance="a"}', values: '0x3 0x3 1x3 2x3 0x3 1x10'}
      - {series: 'lookupd_raft_leader_changes_total{job="prod", instance="b"}', values: '0x3 1x3 0x3 1x3 2x3 0x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m30s, exp_samples: []}
      - {<<: *changes}

  - name: everything else
    interval: 15s
    input_series:
      - {series: 'lookupd_raft_has_leader{job="prod", instance="a"}', values: '1x80'}
      - {series: 'lookupd_states_differ{job="prod", instance="a"}', values: '0x10 1x70'}
      - {series: 'lookupd_raft_leader_changes_total{job="prod", instance="a"}', values: '0+1x80'}
      - {series: 'lookupd_log_sync_duration_seconds_sum{job="prod", instance="a"}', values: '0+3x80'}
      - {series: 'lookupd_log_sync_duration_seconds_count{job="prod", instance="a"}', values: '0+10x80'}
      - {series: 'lookupd_peer_lag_entries{job="prod", instance="a", peer="b"}', values: '257x80'}
      - {series: 'lookupd_peer_lag_entries{job="prod", instance="a", peer="c"}', values: '256x80'}
      - {series: 'lookupd_orphans{job="prod", instance="a"}', values: '14x80'}
      - {series: 'lookupd_declared_pending{job="prod", instance="a"}', values: '3x80'}
      - {series: 'lookupd_limit_used_ratio{job="prod", instance="a", limit="topics"}', values: '0.81x80'}
      - {series: 'lookupd_limit_used_ratio{job="prod", instance="b", limit="topics"}', values: '0.8x80'}
      - {series: 'lookupd_certificate_expiry_timestamp_seconds{job="prod", instance="a"}', values: '2500000x80'}
      - {series: 'lookupd_certificate_expiry_timestamp_seconds{job="prod", instance="b"}', values: '600000x80'}
      # The certificate of c is short-lived, and not yet due for renewal.
      - {series: 'lookupd_certificate_expiry_timestamp_seconds{job="prod", instance="c"}', values: '30000x80'}
      - {series: 'lookupd_certificate_lifetime_seconds{job="prod", instance="c"}', values: '86400x80'}
      - {series: 'lookupd_peers{job="prod", instance="a", suffrage="foreign"}', values: '2x80'}
      - {series: 'lookupd_nsqds_missing{job="prod", instance="a"}', values: '1x80'}
      - {series: 'lookupd_lost_topics{job="prod", instance="a"}', values: '2x80'}
      - {series: 'lookupd_nsqds_without_channels{job="prod", instance="a"}', values: '1x80'}
      - {series: 'lookupd_stuck_pauses{job="prod", instance="a"}', values: '1x80'}
      - {series: 'lookupd_refused_clients{job="prod", instance="a", kind="consumer"}', values: '2x80'}
      - {series: 'lookupd_refused_clients{job="prod", instance="b", kind="consumer"}', values: '2x80'}
      - {series: 'lookupd_disk_low{job="prod", instance="a"}', values: '1x80'}
      - {series: 'lookupd_file_errors{job="prod", instance="a", setting="peer-tls-cert"}', values: '1x80'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - {labels: 'ALERTS{alertname="StateDiffers", alertstate="firing", severity="critical", job="prod"}', value: 1}
          - {labels: 'ALERTS{alertname="LeaderChanges", alertstate="firing", severity="warning", job="prod"}', value: 1}
          - {labels: 'ALERTS{alertname="LogSyncSlow", alertstate="firing", severity="warning", job="prod", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="PeerLag", alertstate="firing", severity="warning", job="prod", peer="b"}', value: 1}
          - {labels: 'ALERTS{alertname="OrphansHeld", alertstate="firing", severity="warning", job="prod"}', value: 1}
          - {labels: 'ALERTS{alertname="DeclaredPending", alertstate="firing", severity="warning", job="prod", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="LimitNear", alertstate="firing", severity="warning", job="prod", limit="topics"}', value: 1}
          - {labels: 'ALERTS{alertname="CertificateEnds", alertstate="firing", severity="warning", job="prod", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="CertificateEnds", alertstate="firing", severity="warning", job="prod", instance="b"}', value: 1}
          - {labels: 'ALERTS{alertname="CertificateEnds", alertstate="firing", severity="critical", job="prod", instance="b"}', value: 1}
          - {labels: 'ALERTS{alertname="SeparateClusters", alertstate="firing", severity="critical", job="prod"}', value: 1}
          - {labels: 'ALERTS{alertname="NSQDMissing", alertstate="firing", severity="warning", job="prod"}', value: 1}
          - {labels: 'ALERTS{alertname="TopicWithoutNSQD", alertstate="firing", severity="warning", job="prod"}', value: 1}
          - {labels: 'ALERTS{alertname="NSQDWithoutChannels", alertstate="firing", severity="warning", job="prod", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="TopicLeftPaused", alertstate="firing", severity="critical", job="prod"}', value: 1}
          - {labels: 'ALERTS{alertname="ClientsRefused", alertstate="firing", severity="warning", job="prod", kind="consumer"}', value: 1}
          - {labels: 'ALERTS{alertname="DiskLow", alertstate="firing", severity="critical", job="prod", instance="a"}', value: 1}
          - {labels: 'ALERTS{alertname="FileUnusable", alertstate="firing", severity="critical", job="prod", instance="a", setting="peer-tls-cert"}', value: 1}
    alert_rule_test:
      - alertname: LogSyncSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: prod, instance: a}
            exp_annotations:
              summary: The disk of a takes 300ms for a write to the log. Registrations are slow, and the leader may change.
              runbook_url: https://github.com/lookupd/lookupd/blob/main/docs/runbooks/LogSyncSlow.md
  - name: a backup time in the future hides no old backup, and no recent one
    interval: 5m
    input_series:
      - {series: 'lookupd_backup_timestamp_seconds{job="old", instance="a"}', values: 31536000x24}
      - {series: 'lookupd_backup_timestamp_seconds{job="recent", instance="a"}', values: 31536000x24}
      - {series: 'lookupd_backup_timestamp_seconds{job="recent", instance="b"}', values: 1x24}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="BackupOld", alertstate="firing"})
        eval_time: 2h
        exp_samples: [{labels: '{job="old"}', value: 1}]
