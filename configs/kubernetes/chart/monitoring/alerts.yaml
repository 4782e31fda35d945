# Alert rules for Prometheus. Alerts about a whole mesh are grouped by job, so give each mesh a scrape job of its own.
groups:
  - name: drover
    rules:
      - alert: DroverAgentDown
        expr: |
          (up == 0) * on (job, instance) group_left (node, site)
            max by (job, instance, node, site) (last_over_time(drover_build_info[6h]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: An agent cannot be scraped.
          description: Prometheus cannot reach the agent of {{ $labels.node }}.
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-node-is-down

      - alert: DroverNodesMissing
        expr: min by (job) (sum by (job, node) (drover_gossip_members{state!="alive"})) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Nodes of the mesh do not answer.
          description: "Nodes that are missing from gossip: {{ $value }}."
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-node-is-down

      - alert: DroverNodeNotReady
        expr: drover_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A node is not ready.
          description: "{{ $labels.node }} cannot start or move pods. Its /readyz says why."
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-node-is-down

      - alert: DroverNoLeader
        expr: max by (job) (drover_raft_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The mesh has no leader.
          description: No pod can start, move or fail over.
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#the-servers-are-in-trouble

      - alert: DroverQuorumAtRisk
        expr: |
          max by (job) (
            drover_raft_voters_alive < drover_raft_voters
            and drover_raft_voters_alive <= floor(drover_raft_voters / 2) + 1
            and drover_raft_is_leader == 1
          )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The mesh cannot lose another server.
          description: Only {{ $value }} of the servers are alive.
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#the-servers-are-in-trouble

      - alert: DroverLeaderFlapping
        expr: max by (job) (increase(drover_raft_leader_changes_total[15m])) > 4
        labels: {severity: warning}
        annotations:
          summary: The leader changes often.
          description: The leader has changed more than four times in 15 minutes.
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#the-servers-are-in-trouble

      - alert: DroverMigrationsFailing
        expr: sum by (job, node, site) (increase(drover_migrations_total{result="failed"}[30m])) > 2.5
        labels: {severity: warning}
        annotations:
          summary: Moves fail repeatedly.
          description: At least three moves from {{ $labels.node }} have failed in 30 minutes.
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#moves-fail-or-pause-too-long

      - alert: DroverMigrationDowntimeHigh
        expr: |
          sum by (job, node, site) (
            increase(drover_migration_downtime_seconds_count[15m])
            - ignoring (le) increase(drover_migration_downtime_seconds_bucket{le="2.5"}[15m])
          ) > 0.5
        labels: {severity: warning}
        annotations:
          summary: A move paused its pod for long.
          description: A move from {{ $labels.node }} paused its pod for more than 2.5 s.
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#moves-fail-or-pause-too-long

      - alert: DroverPacketsDropped
        expr: sum by (job, node, site) (increase(drover_packets_dropped_total[15m])) > 0
        labels: {severity: info}
        annotations:
          summary: Packets for a paused pod were lost.
          description: "{{ $labels.node }} has dropped packets that it held for a pod."
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#moves-fail-or-pause-too-long

      - alert: DroverPodFrozenByMove
        expr: drover_migration_frozen_seconds > 60
        labels: {severity: critical}
        annotations:
          summary: A move keeps a pod frozen.
          description: "{{ $labels.pod }} has been frozen on {{ $labels.node }} for {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-pod-stays-frozen

      - alert: DroverPodsFenced
        expr: drover_fenced_pods > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A node has frozen its pods.
          description: "{{ $labels.node }} has no lease, and has frozen its pods that have a failover policy."
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-pod-stays-frozen

      - alert: DroverFailover
        expr: sum by (job, origin) (increase(drover_failovers_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: Pods have failed over.
          description: A node was lost. Its pods have resumed elsewhere from their {{ $labels.origin }} state.
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#pods-have-failed-over

      - alert: DroverPodsStranded
        expr: max by (job) (drover_failover_stranded_pods) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Pods cannot fail over.
          description: "Pods of lost nodes that no other node can take: {{ $value }}."
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#pods-have-failed-over

      - alert: DroverStandbyStale
        expr: |
          drover_standby_interval_seconds
          unless drover_standby_lag_seconds <= 2 * drover_standby_interval_seconds + 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A standby is out of date.
          description: The standby of {{ $labels.pod }} is missing or much older than its interval.
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-standby-is-out-of-date

      - alert: DroverPodRestarting
        expr: increase(drover_container_restarts_total[30m]) > 3.5
        labels: {severity: warning}
        annotations:
          summary: A pod restarts repeatedly.
          description: The containers of {{ $labels.pod }} have restarted at least four times in 30 minutes.
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-pod-keeps-restarting

      - alert: DroverWorkloadShortOfPods
        expr: max by (job, kind, name) (drover_object_unhealthy{reason="ShortOfPods"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A workload is short of ready pods.
          description: "{{ $labels.kind }} {{ $labels.name }} has had too few ready pods for 10 minutes."
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#an-application-is-not-ready

      - alert: DroverWorkloadFailed
        expr: max by (job, kind, name) (drover_object_unhealthy{reason="Failed"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A Job or a rollout has failed.
          description: "{{ $labels.kind }} {{ $labels.name }} has failed."
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#an-application-is-not-ready

      - alert: DroverServiceWithoutEndpoints
        expr: max by (job, kind, name) (drover_object_unhealthy{reason="NoEndpoints"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A Service has no endpoints.
          description: "No pod has served {{ $labels.name }} for 5 minutes."
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#an-application-is-not-ready

      - alert: DroverPodNotReady
        expr: max by (job, kind, name) (drover_object_unhealthy{reason="NotReady"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A pod is not ready.
          description: "{{ $labels.name }} has not been ready for 10 minutes."
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#an-application-is-not-ready

      - alert: DroverCertificateExpiring
        expr: drover_certificate_expiry_timestamp_seconds - time() < 21 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A certificate expires soon.
          description: The {{ $labels.certificate }} certificate on {{ $labels.node }} expires in less than 21 days.
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-certificate-expires-soon

      - alert: DroverStoreNearLimit
        expr: sum without (kind) (drover_store_used_bytes{kind!="kept"}) / (drover_store_limit_bytes > 0) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A node is close to its diskLimit.
          description: "{{ $labels.node }} uses {{ $value | humanizePercentage }} of its diskLimit."
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#the-disk-is-almost-full

      - alert: DroverDiskAlmostFull
        expr: drover_filesystem_free_bytes / drover_filesystem_size_bytes < 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A file system of drover is almost full.
          description: The {{ $labels.store }} file system of {{ $labels.node }} has {{ $value | humanizePercentage }} free.
          runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#the-disk-is-almost-full
