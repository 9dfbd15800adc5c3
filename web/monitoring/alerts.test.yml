# Run with 'promtool test rules alerts.test.yml'.
rule_files:
  - alerts.yml
evaluation_interval: 5m
tests:
  # From the fourth minute on, only one node of "half" answers, and none of "shop". "printer" is not a cluster.
  - interval: 1m
    input_series:
      - { series: 'up{job="shop",instance="a"}', values: "1x2 0x200" }
      - { series: 'up{job="shop",instance="b"}', values: "1x2 0x200" }
      - { series: 'systole_up{job="shop",instance="a"}', values: "1x2 stale" }
      - { series: 'systole_up{job="shop",instance="b"}', values: "1x2 stale" }
      - { series: 'up{job="half",instance="c"}', values: "1x2 0x200" }
      - { series: 'up{job="half",instance="d"}', values: "1x200" }
      - { series: 'systole_up{job="half",instance="d"}', values: "1x200" }
      - { series: 'up{job="printer",instance="e"}', values: "0x200" }
    alert_rule_test:
      - { alertname: ClusterNotScraped, eval_time: 2m, exp_alerts: [] }
      - alertname: ClusterNotScraped
        eval_time: 3h
        exp_alerts:
          - exp_labels: { job: shop, severity: critical }
            exp_annotations:
              summary: No node of shop can be scraped
              description: Check the nodes, 'systemctl status systole-web', and the token's date in 'systole web token list'.
  # The alert lasts longer than the week for which it looks back, and ends with the first scrape.
  - interval: 5m
    input_series:
      - { series: 'up{job="shop",instance="a"}', values: "1x2 0x2600 1x10" }
      - { series: 'systole_up{job="shop",instance="a"}', values: "1x2 stale" }
    alert_rule_test:
      - alertname: ClusterNotScraped
        eval_time: 9d
        exp_alerts:
          - exp_labels: { job: shop, severity: critical }
            exp_annotations:
              summary: No node of shop can be scraped
              description: Check the nodes, 'systemctl status systole-web', and the token's date in 'systole web token list'.
      - { alertname: ClusterNotScraped, eval_time: 9d1h20m, exp_alerts: [] }
