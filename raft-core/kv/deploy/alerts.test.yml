# Run this with `promtool test rules alerts.test.yml`.
rule_files: [alerts.yml]
tests:
  - name: an alert fires when the last target has vanished
    interval: 1m
    input_series:
      - {series: 'up{job="kv", instance="a"}', values: 1 1 1 1 1 stale}
      - {series: 'up{job="kv", instance="b"}', values: 1 stale}
    alert_rule_test:
      - {alertname: KvAllDown, eval_time: 4m, exp_alerts: []}
      - alertname: KvAllDown
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "No server of the job kv responds, or the job has no targets."}
