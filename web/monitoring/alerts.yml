# Alerts for clusters that are scraped at /metrics of systole-web, on each node.
groups:
  - name: systole
    rules:
      # Without this rule, all others would fall silent when the nodes are off or the token has expired.
      # A job is a cluster if it has had Systole's metrics, or this alert, which therefore outlasts them.
      - alert: ClusterNotScraped
        expr: >-
          max by (job) (up) == 0 and on (job)
          (last_over_time(systole_up[7d]) or last_over_time(ALERTS{alertname="ClusterNotScraped"}[1d]))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No node of {{ $labels.job }} can be scraped"
          description: "Check the nodes, 'systemctl status systole-web', and the token's date in 'systole web token list'."
      - alert: ClusterDaemonDown
        expr: systole_up == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The cluster daemon on {{ $labels.instance }} is not responding"
          description: "Check its log: journalctl -u systole"
      - alert: ClusterServiceDown
        expr: max by (job, resource) (systole_problem{code="service-down"}) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.resource }} is not running"
          description: "'systole health' shows the cause and the remedy."
      - alert: ClusterStandbyLagging
        expr: max by (job, resource, node) (systole_problem{code="standby-lagging"}) == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The standby of {{ $labels.resource }} on {{ $labels.node }} is lagging"
          description: "'systole health' shows the cause and the remedy."
      - alert: ClusterArchiveFailing
        expr: max by (job, resource, node) (systole_problem{code="archive-failing"}) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "WAL of {{ $labels.resource }} on {{ $labels.node }} is not archived"
          description: "'systole health' shows the cause and the remedy."
      - alert: ClusterWithoutQuorum
        expr: max by (job, instance) (systole_problem{code="no-quorum"}) == 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is in a partition without quorum"
          description: "No resources are started there. Restore nodes or network links."
      - alert: ClusterNodeMissing
        expr: max by (job, node) (systole_problem{code="node-offline"}) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} is not a member of its cluster"
          description: "'systole membership' shows when the outage began and how the cluster responded."
      - alert: ClusterNodeNotFenced
        expr: max by (job, node) (systole_problem{code=~"node-lost|fencing-failed"}) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.node }} was lost and is not confirmed to be down"
          description: "Its resources are not recovered until it is fenced; see 'systole status'."
      - alert: ClusterNodeCannotBeFenced
        expr: max by (job, node) (systole_problem{code="cannot-fence"}) == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.node }} cannot be fenced at the moment"
          description: "If it fails, its resources will not be recovered; see 'systole stonith readiness'."
      - alert: ClusterResourceCannotFailOver
        expr: max by (job, resource) (systole_problem{code=~"no-failover|no-successor"}) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Resource {{ $labels.resource }} has nowhere to fail over"
          description: "No other node could take over; see 'systole health'."
      - alert: ClusterFencingDisabled
        expr: ha_cluster_pacemaker_stonith_enabled == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Fencing is disabled in the cluster of {{ $labels.instance }}"
      - alert: ClusterResourceFailed
        expr: max by (job, resource, node) (systole_problem{code="operation-failed"}) == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Resource {{ $labels.resource }} failed on {{ $labels.node }}"
          description: "'systole health' shows the cause; 'systole resource cleanup {{ $labels.resource }}' clears the failure."
      - alert: ClusterWithoutPromotedInstance
        expr: max by (job, resource) (systole_problem{code="not-promoted"}) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No instance of {{ $labels.resource }} is promoted"
          description: "'systole explain {{ $labels.resource }}' shows the reason."
      - alert: ClusterResourceProblem
        expr: max by (job, resource, node) (systole_problem{code="agent-problem"}) == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The agent of {{ $labels.resource }} reports a problem on {{ $labels.node }}"
          description: "'systole status' shows the details."
      - alert: ClusterLinkDown
        expr: systole_link_up == 0 and on (instance, node) systole_problem{code="link-down"}
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Link {{ $labels.link }} from {{ $labels.instance }} to {{ $labels.node }} is down"
          description: "The remaining links carry all traffic; if they also fail, the nodes lose connectivity."
      - alert: ClusterInMaintenance
        expr: max by (job, instance) (systole_problem{code=~"maintenance-mode|resource-in-maintenance"}) == 1
        for: 4h
        labels:
          severity: warning
        annotations:
          summary: "The cluster of {{ $labels.instance }}, or part of it, has been in maintenance for hours"
          description: "Resources are not recovered during maintenance."
      - alert: ClusterAlertAgentSlow
        expr: systole_queue_length{queue="alerts"} > 10
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Alerts are queuing up on {{ $labels.instance }}"
          description: "An alert agent is slow or hung. Once 256 events are queued for it, further events are dropped."
      # All problems without a rule of their own, including those that later releases add.
      - alert: ClusterCritical
        expr: >-
          max by (job, code, resource, node) (systole_problem{severity="critical",
          code!~"service-down|not-promoted|archive-failing|no-quorum|fencing-failed"}) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has the problem {{ $labels.code }} {{ $labels.resource }} {{ $labels.node }}"
          description: "'systole health' shows the cause and the remedy."
      - alert: ClusterDegraded
        expr: >-
          max by (job, code, resource, node) (systole_problem{severity="warning",
          code!~"operation-failed|agent-problem|standby-lagging|no-failover|no-successor|node-offline|node-lost|cannot-fence|link-down"}) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has the problem {{ $labels.code }} {{ $labels.resource }} {{ $labels.node }}"
          description: "'systole health' shows the cause and the remedy."
      - alert: ClusterHealthUnknown
        expr: >-
          max by (job, code, resource, node) (systole_problem{severity="unknown",
          code!~"maintenance-mode|resource-in-maintenance"}) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has the problem {{ $labels.code }} {{ $labels.resource }} {{ $labels.node }}"
          description: "'systole health' shows the cause and the remedy."
