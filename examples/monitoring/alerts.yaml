# Alert rules for Prometheus. docs/guide/monitoring.md explains each alert and how to respond. The rules assume one cluster.
# If your Prometheus scrapes several clusters, add the label that identifies the cluster to each `by` clause.
groups:
  - name: shoal
    rules:
      - alert: ShoalServiceGone
        expr: max by (shoal_service) (shoal_instances) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No instance of {{ $labels.shoal_service }} is running
      - alert: ShoalCallsWithoutInstance
        expr: >
          sum by (rpc_method)
          (rate(rpc_client_call_duration_seconds_count{rpc_status_code="NO_INSTANCES",rpc_method!="_OTHER"}[2m])) > 0
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.rpc_method }} is being called, but its service has no running instance"
      - alert: ShoalGroupWithoutMember
        expr: sum by (messaging_consumer_group_name) (shoal_events_without_member) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanize }} events wait for the consumer group {{ $labels.messaging_consumer_group_name }}, which has no member"
      - alert: ShoalOverloaded
        expr: >
          sum by (rpc_method) (rate(rpc_client_call_duration_seconds_count{rpc_status_code="OVERLOADED"}[5m]))
          / sum by (rpc_method) (rate(rpc_client_call_duration_seconds_count[5m])) > 0.01
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.rpc_method }}: {{ $value | humanizePercentage }} of calls are rejected because the service is overloaded"
      - alert: ShoalCallsInDoubt
        expr: >
          sum by (rpc_method) (rate(rpc_client_call_duration_seconds_count{shoal_executed="maybe",rpc_status_code!="CANCELLED"}[5m]))
          / sum by (rpc_method) (rate(rpc_client_call_duration_seconds_count[5m])) > 0.01
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.rpc_method }}: {{ $value | humanizePercentage }} of calls failed and may or may not have run"
      # Errors that a contract lists have the label shoal_listed_error. They are normal answers, and do not count.
      - alert: ShoalCallsFail
        expr: >
          sum by (instance, rpc_method) (rate(rpc_server_call_duration_seconds_count{rpc_status_code="REMOTE",shoal_listed_error=""}[5m]))
          / sum by (instance, rpc_method) (rate(rpc_server_call_duration_seconds_count[5m])) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.rpc_method }} throws in {{ $value | humanizePercentage }} of its calls"
      - alert: ShoalMemoryNearLimit
        expr: min_over_time(shoal_memory_utilization[5m]) > 0.85
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit"
      - alert: ShoalRunsMissed
        expr: increase(shoal_faults_total{shoal_fault_code="NOT_RUN"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports that a scheduled job was lost or not started"
      # The last failure of a job is newer than its last success, or the job has never succeeded. `last_over_time` keeps the
      # values of processes that a deploy has replaced, and times in the future are ignored because their clock is wrong.
      - alert: ShoalJobFailing
        expr: >
          max by (shoal_job) (last_over_time(shoal_once_last_failure_seconds[1d]) < time() + 60)
          unless
          max by (shoal_job) (last_over_time(shoal_once_last_success_seconds[1d]) < time() + 60)
          >= max by (shoal_job) (last_over_time(shoal_once_last_failure_seconds[1d]) < time() + 60)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The job {{ $labels.shoal_job }} has failed, and has not succeeded since
      - alert: ShoalEventsLost
        expr: increase(shoal_events_missed_total{shoal_reason="lost"}[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanize }} events did not reach a subscriber in five minutes"
      - alert: ShoalUdpBlocked
        expr: shoal_members_tcp_only > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reaches a member over TCP but not over UDP"
      - alert: ShoalNodeUnhealthy
        expr: avg_over_time(shoal_membership_health_score[5m]) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is missing replies to its failure detection probes"
      - alert: ShoalManySuspicions
        expr: >
          quantile(0.5, sum without (shoal_member_state)
          (increase(shoal_member_changes_total{shoal_member_state=~"suspect|dead"}[5m]))) > 3
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Half of the nodes saw at least {{ $value | humanize }} suspicions and deaths in five minutes
