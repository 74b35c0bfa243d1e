# Alerts for the servers of the Prometheus job `kv`. Only the HTTP port has the metrics of the quota.
groups:
  - name: kv
    rules:
      - alert: KvDown
        expr: up{job="kv"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond."
      # The other rules have no series to test when all targets have vanished.
      - alert: KvAllDown
        expr: absent(up{job="kv"} == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No server of the job kv responds, or the job has no targets."
      - alert: KvNoLeader
        expr: kv_has_leader == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader; check that a majority is running."
      - alert: KvNotLive
        expr: kv_live == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has failed or stalled; its log has the cause."
      - alert: KvMemberMissing
        expr: kv_peer_connected == 0 and on (job, instance) kv_leader == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach member {{ $labels.peer }}; start that member or remove it."
      - alert: KvMemberLags
        expr: kv_peer_lag_entries > 5000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is far ahead of member {{ $labels.peer }}."
      - alert: KvLeaderFlaps
        expr: increase(kv_leader_changes_total[15m]) > 6
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees many changes of leader; check the disks and the network."
      - alert: KvDiskSlow
        expr: histogram_quantile(0.99, rate(kv_log_write_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} takes more than 100 ms for some writes."
      - alert: KvDiskLow
        expr: kv_disk_low == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a nearly full disk."
      - alert: KvDamaged
        expr: kv_damaged == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has not been repaired yet; see kv status."
      - alert: KvReplicasDiffer
        expr: kv_replicas_differ == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports that the replicas differ; see kv compare."
      - alert: KvQuotaNearlyUsed
        expr: kv_quota_used_bytes / kv_quota_bytes > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has used nine tenths of the quota."
      - alert: KvCertificateExpires
        expr: kv_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a certificate that expires within two weeks."
