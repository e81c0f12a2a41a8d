# Unit tests of chancery.rules.yml, which `make drill` runs: promtool test rules rules_test.yml
rule_files: [chancery.rules.yml]
evaluation_interval: 1m
tests:
  - name: a problem needs no rule of its own
    interval: 1m
    input_series:
      - {series: 'chancery_cluster_term{job="pki", instance="n1"}', values: 1x500}
      - {series: 'chancery_problems{job="pki", instance="n1", code="new", severity="critical"}', values: 1x20 stale}
      - {series: 'chancery_problems{job="pki", instance="n1", code="other", severity="warning"}', values: 1x20 stale}
    promql_expr_test:
      - {eval_time: 1m, expr: &firing 'count by (alertname, severity, code) (ALERTS{alertstate="firing"})'}
      - eval_time: 2m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="ChanceryCriticalProblem", severity="critical", code="new"}', value: 1}
      - eval_time: 15m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="ChanceryCriticalProblem", severity="critical", code="new"}', value: 1}
          - {labels: '{alertname="ChanceryProblem", severity="warning", code="other"}', value: 1}
      - {eval_time: 21m, expr: *firing}

  - name: a node is off for hours, and then removed, but stays a target
    interval: 1m
    input_series:
      - {series: 'chancery_cluster_term{job="pki", instance="n1"}', values: 1x500}
      - {series: 'up{job="pki", instance="n1"}', values: 1x500}
      - {series: 'chancery_cluster_term{job="pki", instance="n2"}', values: 1 stale}
      - {series: 'up{job="pki", instance="n2"}', values: 1 0x500}
      - {series: 'chancery_problems{job="pki", instance="n1", code="node_unreachable", severity="warning"}', values: _ 1x450 stale}
      - {series: 'up{job="pki", instance="not-a-node"}', values: 0x500}
    promql_expr_test:
      - {eval_time: 5m, expr: *firing}
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="ChanceryNodeDown", severity="critical"}', value: 1}
          - {labels: '{alertname="ChanceryScrapeFailed", severity="warning"}', value: 1}
      - eval_time: 7h
        expr: *firing
        exp_samples:
          - {labels: '{alertname="ChanceryNodeDown", severity="critical"}', value: 1}
          - {labels: '{alertname="ChanceryScrapeFailed", severity="warning"}', value: 1}
          - {labels: '{alertname="ChanceryProblem", severity="warning", code="node_unreachable"}', value: 1}
      - eval_time: 8h
        expr: *firing
        exp_samples:
          - {labels: '{alertname="ChanceryScrapeFailed", severity="warning"}', value: 1}

  - name: all pods disappear, and return with other addresses
    interval: 1m
    input_series:
      - {series: 'chancery_cluster_term{job="pki", instance="a"}', values: 1 stale}
      - {series: 'up{job="pki", instance="a"}', values: 1 stale}
      - {series: 'chancery_cluster_term{job="pki", instance="b"}', values: _x10 1x10}
      - {series: 'up{job="pki", instance="b"}', values: _x10 1x10}
    promql_expr_test:
      - {eval_time: 2m, expr: *firing}
      - eval_time: 3m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="ChanceryClusterDown", severity="critical"}', value: 1}
      - {eval_time: 10m, expr: *firing}

  - name: one of two clusters is off
    interval: 1m
    input_series:
      - {series: 'chancery_cluster_term{job="pki", instance="n1"}', values: 1x500}
      - {series: 'up{job="pki", instance="n1"}', values: 1x10}
      - {series: 'chancery_cluster_term{job="lab", instance="m1"}', values: 1 stale}
      - {series: 'up{job="lab", instance="m1"}', values: 1 0x10}
    promql_expr_test:
      - eval_time: 3m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="ChanceryClusterDown", severity="critical"}', value: 1}

  - name: a read replica has no lease
    interval: 1m
    input_series:
      - {series: 'chancery_cluster_term{job="pki", instance="n1"}', values: 1x500}
      - {series: 'chancery_cluster_lease_usable{job="pki", instance="n1"}', values: 0x20}
      - {series: 'chancery_cluster_signer{job="pki", instance="n1"}', values: 0x9 1x10}
    promql_expr_test:
      - {eval_time: 9m, expr: *firing}
      - eval_time: 12m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="ChanceryNodeCannotSign", severity="warning"}', value: 1}

  - name: a clock is not wrong before a leader has checked it
    interval: 1m
    input_series:
      - {series: 'chancery_cluster_term{job="pki", instance="n1"}', values: 1x20}
      - {series: 'chancery_cluster_wall_clock_usable{job="pki", instance="n1"}', values: 0x20}
      - {series: 'chancery_cluster_staleness_seconds{job="pki", instance="n1"}', values: _x10 0x10}
    promql_expr_test:
      - {eval_time: 9m, expr: *firing}
      - eval_time: 11m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="ChanceryWallClockWrong", severity="critical"}', value: 1}

  - name: an expiring CA is replaced
    interval: 1m
    input_series:
      - {series: 'chancery_cluster_term{job="pki", instance="n1"}', values: 1x500}
      - {series: 'chancery_pki_ca_certificate_expires_seconds{job="pki", instance="n1", issuer="tls", kid="k", node="n1"}', values: 86400x70}
      - {series: 'chancery_pki_ca_active{job="pki", instance="n1", issuer="tls", kid="k"}', values: 1x60 0x10}
    promql_expr_test:
      - eval_time: 60m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="ChanceryCACertificateExpires", severity="warning"}', value: 1}
      - {eval_time: 61m, expr: *firing}

  - name: OCSP fails for a CA until it is no longer in use
    interval: 1m
    input_series:
      - {series: 'chancery_cluster_term{job="pki", instance="n1"}', values: 1x500}
      - {series: 'chancery_pki_ocsp_responses_total{job="pki", instance="n1", kind="try_later"}', values: 0+1x20}
      - {series: 'chancery_pki_ocsp_try_later_total{job="pki", instance="n1", issuer="tls", kid="k"}', values: 0+1x20}
      - {series: 'chancery_pki_crl_in_use{job="pki", instance="n1", issuer="tls", kid="k"}', values: 1x10 0x10}
    promql_expr_test:
      - eval_time: 10m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="ChanceryOCSPTryLater", severity="critical"}', value: 1}
      - {eval_time: 11m, expr: *firing}

  - name: a verifier lacks the revocation of a compromised certificate, and then loads it
    interval: 1m
    input_series:
      - {series: 'chancery_cluster_term{job="pki", instance="n1"}', values: 1x500}
      - {series: 'chancery_leaked_certificate_verifiers{job="pki", instance="n1"}', values: 0x4 2x5 0x5}
    promql_expr_test:
      - {eval_time: 5m, expr: *firing}
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="ChanceryLeakedCertificateTrusted", severity="critical"}', value: 1}
      - {eval_time: 11m, expr: *firing}

  - name: a late certificate expires
    interval: 1m
    input_series:
      - {series: 'chancery_cluster_term{job="pki", instance="n1"}', values: 1x500}
      - {series: 'chancery_problems{job="pki", instance="n1", code="certificates_ending", severity="warning"}', values: 1x19 stale}
      - {series: 'chancery_problems{job="pki", instance="n1", code="certificates_expired", severity="warning"}', values: _x20 1x10}
    promql_expr_test:
      - eval_time: 21m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="ChanceryCertificatesNotRenewed", severity="warning"}', value: 1}

  - name: OCSP fails during a restart
    interval: 1m
    input_series:
      - {series: 'chancery_cluster_term{job="pki", instance="n1"}', values: 1x500}
      - {series: 'chancery_pki_ocsp_responses_total{job="pki", instance="n1", kind="try_later"}', values: 0 5 9x20}
      - {series: 'chancery_pki_ocsp_try_later_total{job="pki", instance="n1", issuer="tls", kid="k"}', values: 0 5 9x20}
      - {series: 'chancery_pki_crl_in_use{job="pki", instance="n1", issuer="tls", kid="k"}', values: 1x20}
    promql_expr_test:
      - {eval_time: 6m, expr: *firing}

  - name: a partition hides the leader from Prometheus
    interval: 1m
    input_series:
      - {series: 'chancery_cluster_term{job="pki", instance="n2"}', values: 1x20}
      - {series: 'chancery_cluster_leader{job="pki", instance="n2"}', values: 0x20}
      - {series: 'chancery_cluster_peer_reachable{job="pki", instance="n2", peer="n1"}', values: 0x20}
      - {series: 'chancery_cluster_peer_reachable{job="pki", instance="n2", peer="n3"}', values: 1x20}
      - {series: 'chancery_problems{job="pki", instance="n2", code="link_down", severity="warning"}', values: 1x4 stale}
      - {series: 'chancery_problems{job="pki", instance="n2", code="no_leader", severity="critical"}', values: _x5 1x10}
    promql_expr_test:
      - eval_time: 4m
        expr: count by (alertname, peer) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="ChanceryLinkDown", peer="n1"}', value: 1}
      - eval_time: 8m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="ChanceryCriticalProblem", severity="critical", code="no_leader"}', value: 1}
          - {labels: '{alertname="ChanceryNoLeader", severity="critical"}', value: 1}

  - name: slowness raises an alert only while requests fail
    interval: 1m
    input_series:
      - {series: 'chancery_cluster_term{job="pki", instance="n1"}', values: 1x20}
      - {series: 'chancery_disk_slow{job="pki", instance="n1"}', values: 1x20}
      - {series: 'chancery_disk_too_slow{job="pki", instance="n1"}', values: 0x5 1x10}
      - {series: 'chancery_keystore_slow{job="pki", instance="n2"}', values: 1x20}
      - {series: 'chancery_keystore_too_slow{job="pki", instance="n2"}', values: 0x5 1x10}
    promql_expr_test:
      - {eval_time: 5m, expr: *firing}
      - eval_time: 9m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="ChanceryDiskSlow", instance="n1"}', value: 1}
          - {labels: '{alertname="ChanceryKeyStoreSlow", instance="n2"}', value: 1}
