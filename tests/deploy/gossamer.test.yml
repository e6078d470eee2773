# What promtool feeds to the alert rules of deploy/prometheus/: one mesh that is well, and others
# with one fault each.  Each mesh is a job, or one peer of the job "gossamer".
rule_files: [../../deploy/prometheus/gossamer.rules.yml]
evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="gossamer", instance="well"}', values: "1x30"}
      - {series: 'gossamer_members{job="gossamer", instance="well", status="alive"}', values: "3x30"}
      - {series: 'gossamer_members{job="gossamer", instance="well", status="dead"}', values: "0x30"}
      - {series: 'gossamer_root_comparisons_total{instance="well", result="equal"}', values: "0+50x30"}
      - {series: 'gossamer_root_comparisons_total{instance="well", result="different"}', values: "0+9x30"}
      - {series: 'gossamer_registration_delay_seconds_bucket{job="gossamer", instance="well", le="0.1"}', values: "0+9x30"}
      - {series: 'gossamer_registration_delay_seconds_bucket{job="gossamer", instance="well", le="10"}', values: "0+9x30"}
      - {series: 'gossamer_registration_delay_seconds_bucket{job="gossamer", instance="well", le="+Inf"}', values: "0+9x30"}
      - {series: 'gossamer_loop_lag_seconds_bucket{instance="well", le="0.1"}', values: "0+9x30"}
      - {series: 'gossamer_loop_lag_seconds_bucket{instance="well", le="+Inf"}', values: "0+9x30"}
      - {series: 'gossamer_refutations_total{instance="well"}', values: "1x30"}
      - {series: 'gossamer_actions_refused_total{instance="well"}', values: "0x30"}
      - {series: 'gossamer_room_taken_ratio{instance="well", kind="values"}', values: "0.7x30"}
      - {series: 'gossamer_refused_total{instance="well", reason="key"}', values: "0x30"}
      - {series: 'gossamer_http_answers_total{instance="well", class="5xx"}', values: "0x30"}
      - {series: 'gossamer_components_failing{instance="well"}', values: "0x30"}
      - {series: 'gossamer_region_up{job="gossamer", instance="well", region="us"}', values: "1x30"}
      - {series: 'gossamer_region_problems{job="gossamer", instance="well", region="us"}', values: "0x30"}
      - {series: 'process_open_fds{job="gossamer", instance="well"}', values: "50x30"}
      - {series: 'process_max_fds{job="gossamer", instance="well"}', values: "1024x30"}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m, exp_samples: []}

  - interval: 1m
    input_series:
      - {series: 'up{job="gossamer", instance="down"}', values: "0x30"}
      - {series: 'up{job="gossamer", instance="full"}', values: "1x30"}
      - {series: 'gossamer_members{job="cut", instance="a", status="alive"}', values: "3x30"}
      - {series: 'gossamer_members{job="cut", instance="b", status="alive"}', values: "2x30"}
      - {series: 'gossamer_members_dead_unsettled{job="cut", instance="a"}', values: "_x25 2x5"}
      - {series: 'gossamer_members_dead_unsettled{job="cut", instance="b"}', values: "_x25 3x5"}
      - {series: 'gossamer_members{job="settled", instance="a", status="dead"}', values: "2x30"}
      - {series: 'gossamer_members_dead_unsettled{job="settled", instance="a"}', values: "0x30"}
      - {series: 'gossamer_members{job="unsettled", instance="a", status="dead"}', values: "2x30"}
      - {series: 'gossamer_members_dead_unsettled{job="unsettled", instance="a"}', values: "1x30"}
      - {series: 'gossamer_members_dead_unsettled{job="dead", instance="a"}', values: "1x30"}
      - {series: 'gossamer_region_up{job="eu", instance="a", region="us"}', values: "0x30"}
      - {series: 'gossamer_region_up{job="eu", instance="b", region="us"}', values: "0x30"}
      - {series: 'gossamer_region_problems{job="eu", instance="a", region="us"}', values: "1x30"}
      - {series: 'gossamer_region_up{job="eu", instance="a", region="ap"}', values: "1x30"}
      - {series: 'gossamer_region_problems{job="eu", instance="a", region="ap"}', values: "1x30"}
      - {series: 'gossamer_degraded{instance="lost", code="path"}', values: "1x30"}
      - {series: 'gossamer_root_comparisons_total{instance="other", result="equal"}', values: "7x30"}
      - {series: 'gossamer_root_comparisons_total{instance="other", result="different"}', values: "0+9x30"}
      - {series: 'gossamer_registration_delay_seconds_bucket{job="slow", instance="a", le="5"}', values: "0x30"}
      - {series: 'gossamer_registration_delay_seconds_bucket{job="slow", instance="a", le="30"}', values: "0+9x30"}
      - {series: 'gossamer_registration_delay_seconds_bucket{job="slow", instance="a", le="+Inf"}', values: "0+9x30"}
      - {series: 'gossamer_loop_lag_seconds_bucket{instance="busy", le="0.5"}', values: "0x30"}
      - {series: 'gossamer_loop_lag_seconds_bucket{instance="busy", le="1"}', values: "0+9x30"}
      - {series: 'gossamer_loop_lag_seconds_bucket{instance="busy", le="+Inf"}', values: "0+9x30"}
      - {series: 'gossamer_refutations_total{instance="suspect"}', values: "0+1x30"}
      - {series: 'gossamer_actions_refused_total{instance="full"}', values: "0+1x30"}
      - {series: 'gossamer_room_taken_ratio{instance="full", kind="values"}', values: "0.8x30"}
      - {series: 'gossamer_refused_total{instance="stranger", reason="key"}', values: "0+9x30"}
      - {series: 'gossamer_http_answers_total{instance="fails", class="5xx"}', values: "0+60x30"}
      - {series: 'gossamer_components_failing{instance="fails"}', values: "1x30"}
      - {series: 'gossamer_tls_expiring{instance="expires"}', values: "1x30"}
      - {series: 'gossamer_tls_expiring{instance="renewed"}', values: "1x9 0x20"}
      - {series: 'gossamer_disk_unmerged{instance="restored"}', values: "1x30"}
      - {series: 'process_open_fds{job="gossamer", instance="full"}', values: "1000x30"}
      - {series: 'gossamer_services_stale{job="gossamer", instance="full"}', values: "2x30"}
      - {series: 'process_max_fds{job="gossamer", instance="full"}', values: "1024x30"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="GossamerPeerDown"}', value: 1}
          - {labels: '{alertname="GossamerMembersDiffer"}', value: 1}
          - {labels: '{alertname="GossamerMemberDead"}', value: 2}
          - {labels: '{alertname="GossamerDegraded"}', value: 1}
          - {labels: '{alertname="GossamerSourceStale"}', value: 1}
          - {labels: '{alertname="GossamerRegionLost"}', value: 1}
          - {labels: '{alertname="GossamerRegionProblem"}', value: 1}
          - {labels: '{alertname="GossamerCertificateExpiring"}', value: 1}
          - {labels: '{alertname="GossamerNotConverging"}', value: 1}
          - {labels: '{alertname="GossamerSlowRegistrations"}', value: 1}
          - {labels: '{alertname="GossamerSuspected"}', value: 1}
          - {labels: '{alertname="GossamerBusy"}', value: 1}
          - {labels: '{alertname="GossamerFull"}', value: 1}
          - {labels: '{alertname="GossamerNearlyFull"}', value: 1}
          - {labels: '{alertname="GossamerWrongKey"}', value: 1}
          - {labels: '{alertname="GossamerHttpFails"}', value: 1}
          - {labels: '{alertname="GossamerComponentFails"}', value: 1}
          - {labels: '{alertname="GossamerDataNotMerged"}', value: 1}
          - {labels: '{alertname="GossamerFewDescriptors"}', value: 1}

  # All of pay fails, for two reasons; one of two instances of web fails, and all of job briefly.
  - interval: 15s
    input_series:
      - {series: 'gossamer_service_instances{instance="a", service="pay", status="UP"}', values: "2x30"}
      - {series: 'gossamer_service_instances_failing{instance="a", service="pay", reason="x"}', values: "1x30"}
      - {series: 'gossamer_service_instances_failing{instance="a", service="pay", reason="y"}', values: "1x13 stale 1x15"}
      - {series: 'gossamer_service_instances{instance="a", service="web", status="UP"}', values: "2x30"}
      - {series: 'gossamer_service_instances_failing{instance="a", service="web", reason="x"}', values: "1x30"}
      - {series: 'gossamer_service_instances{instance="a", service="job", status="UP"}', values: "1x30"}
      - {series: 'gossamer_service_instances_failing{instance="a", service="job", reason="x"}', values: "_x17 1 stale"}
    promql_expr_test:
      - expr: count by (alertname, service) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="GossamerServiceFailing", service="pay"}', value: 1}

  # Calls to pay stay abroad, but for trials; the only instances of web, job and mail restart in turn.
  - interval: 15s
    input_series:
      - {series: 'gossamer_service_failed_over{instance="a", service="pay", to="us"}', values: "1x4 stale _ 1x4 stale"}
      - {series: 'gossamer_service_failed_over{instance="a", service="pay", to="ap"}', values: "_x13 1x10"}
      - {series: 'gossamer_service_failed_over{instance="a", service="web", to="us"}', values: "1x6 stale"}
      - {series: 'gossamer_service_failed_over{instance="a", service="job", to="us"}', values: "_x7 1x6 stale"}
      - {series: 'gossamer_service_failed_over{instance="a", service="mail", to="us"}', values: "_x14 1x6 stale"}
    promql_expr_test:
      - expr: count by (alertname, service) (count_over_time(ALERTS{alertstate="firing"}[10m]))
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="GossamerServiceFailedOver", service="pay"}', value: 1}

  # db is lost, web restarts for a minute, job is deregistered, and one peer cannot reach mail.
  - interval: 1m
    input_series:
      - {series: 'gossamer_service_instances{instance="a", service="db", status="UP"}', values: "1 0x9"}
      - {series: 'gossamer_service_instances{instance="a", service="web", status="UP"}', values: "1x3 0 0 1"}
      - {series: 'gossamer_service_instances{instance="a", service="web", status="DOWN"}', values: "0x9"}
      - {series: 'gossamer_service_instances{instance="a", service="job", status="UP"}', values: "1 stale"}
      - {series: 'gossamer_service_instances{instance="a", service="mail", status="UP"}', values: "0x9"}
      - {series: 'gossamer_service_instances{instance="b", service="mail", status="UP"}', values: "1x9"}
    promql_expr_test:
      - expr: count by (alertname, service) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="GossamerServiceUnavailable", service="db"}', value: 1}
