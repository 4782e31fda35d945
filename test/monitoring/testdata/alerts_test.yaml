# Tests for promtool test rules. Each alert is quiet at first, in a case close to its condition, and fires later.
rule_files:
  - ../../../configs/kubernetes/chart/monitoring/alerts.yaml

tests:
  - name: DroverAgentDown
    interval: 1m
    input_series:
      - {series: 'up{job="drover", instance="a"}', values: 1x5 0x20}
      - {series: 'drover_build_info{job="drover", instance="a", node="ams", site="nl"}', values: 1x5 stale}
      - {series: 'up{job="other", instance="a"}', values: 0x25}
    alert_rule_test:
      - {alertname: DroverAgentDown, eval_time: 10m}
      - alertname: DroverAgentDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: drover, instance: a, node: ams, site: nl, severity: warning}
            exp_annotations:
              summary: An agent cannot be scraped.
              description: Prometheus cannot reach the agent of ams.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-node-is-down

  - name: DroverNodesMissing
    interval: 1m
    input_series:
      - {series: 'drover_gossip_members{job="drover", instance="a", node="ams", site="nl", state="dead"}', values: 0x15 1x20}
      - {series: 'drover_gossip_members{job="drover", instance="a", node="ams", site="nl", state="alive"}', values: 2x35}
      - {series: 'drover_gossip_members{job="drover", instance="b", node="fra", site="de", state="dead"}', values: 2x35}
    alert_rule_test:
      - {alertname: DroverNodesMissing, eval_time: 15m}
      - alertname: DroverNodesMissing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: drover, severity: warning}
            exp_annotations:
              summary: Nodes of the mesh do not answer.
              description: "Nodes that are missing from gossip: 1."
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-node-is-down

  - name: DroverNodeNotReady
    interval: 1m
    input_series:
      - {series: 'drover_ready{job="drover", instance="a", node="ams", site="nl"}', values: 1 0 0 0 1x5 0x10}
    alert_rule_test:
      - {alertname: DroverNodeNotReady, eval_time: 9m}
      - alertname: DroverNodeNotReady
        eval_time: 18m
        exp_alerts:
          - exp_labels: {job: drover, instance: a, node: ams, site: nl, severity: warning}
            exp_annotations:
              summary: A node is not ready.
              description: ams cannot start or move pods. Its /readyz says why.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-node-is-down

  - name: DroverNoLeader
    interval: 1m
    input_series:
      - {series: 'drover_raft_has_leader{job="drover", instance="a", node="ams", site="nl"}', values: 1x5 0x5}
      - {series: 'drover_raft_has_leader{job="drover", instance="b", node="fra", site="de"}', values: 0x11}
    alert_rule_test:
      - {alertname: DroverNoLeader, eval_time: 5m}
      - alertname: DroverNoLeader
        eval_time: 9m
        exp_alerts:
          - exp_labels: {job: drover, severity: critical}
            exp_annotations:
              summary: The mesh has no leader.
              description: No pod can start, move or fail over.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#the-servers-are-in-trouble

  - name: DroverQuorumAtRisk
    interval: 1m
    input_series:
      - {series: 'drover_raft_voters{job="drover", instance="a", node="ams", site="nl"}', values: 5x25}
      - {series: 'drover_raft_voters_alive{job="drover", instance="a", node="ams", site="nl"}', values: 4x10 3x14}
      - {series: 'drover_raft_is_leader{job="drover", instance="a", node="ams", site="nl"}', values: 1x25}
    alert_rule_test:
      - {alertname: DroverQuorumAtRisk, eval_time: 10m}
      - alertname: DroverQuorumAtRisk
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: drover, severity: critical}
            exp_annotations:
              summary: The mesh cannot lose another server.
              description: Only 3 of the servers are alive.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#the-servers-are-in-trouble

  - name: DroverLeaderFlapping
    interval: 1m
    input_series:
      - {series: 'drover_raft_leader_changes_total{job="drover", instance="a", node="ams", site="nl"}', values: 0x15 1 2 3 3x15 4+1x10}
    alert_rule_test:
      - {alertname: DroverLeaderFlapping, eval_time: 20m}
      - alertname: DroverLeaderFlapping
        eval_time: 42m
        exp_alerts:
          - exp_labels: {job: drover, severity: warning}
            exp_annotations:
              summary: The leader changes often.
              description: The leader has changed more than four times in 15 minutes.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#the-servers-are-in-trouble

  - name: DroverMigrationsFailing
    interval: 1m
    input_series:
      - {series: 'drover_migrations_total{job="drover", instance="a", node="ams", site="nl", result="failed", mode="pre-copy"}', values: 0x30 1 2x5 3x5}
      - {series: 'drover_migrations_total{job="drover", instance="a", node="ams", site="nl", result="refused", mode="pre-copy"}', values: 0+1x45}
    alert_rule_test:
      - {alertname: DroverMigrationsFailing, eval_time: 36m}
      - alertname: DroverMigrationsFailing
        eval_time: 40m
        exp_alerts:
          - exp_labels: {job: drover, node: ams, site: nl, severity: warning}
            exp_annotations:
              summary: Moves fail repeatedly.
              description: At least three moves from ams have failed in 30 minutes.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#moves-fail-or-pause-too-long

  - name: DroverMigrationDowntimeHigh
    interval: 1m
    input_series:
      - {series: 'drover_migration_downtime_seconds_count{job="drover", instance="a", node="ams", site="nl", mode="pre-copy"}', values: 0x5 1x10 2x5}
      - {series: 'drover_migration_downtime_seconds_bucket{job="drover", instance="a", node="ams", site="nl", mode="pre-copy", le="2.5"}', values: 0x5 1x16}
    alert_rule_test:
      - {alertname: DroverMigrationDowntimeHigh, eval_time: 12m}
      - alertname: DroverMigrationDowntimeHigh
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: drover, node: ams, site: nl, severity: warning}
            exp_annotations:
              summary: A move paused its pod for long.
              description: A move from ams paused its pod for more than 2.5 s.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#moves-fail-or-pause-too-long

  - name: DroverPacketsDropped
    interval: 1m
    input_series:
      - {series: 'drover_packets_dropped_total{job="drover", instance="a", node="ams", site="nl", reason="aborted"}', values: 7x10 9x5}
    alert_rule_test:
      - {alertname: DroverPacketsDropped, eval_time: 10m}
      - alertname: DroverPacketsDropped
        eval_time: 13m
        exp_alerts:
          - exp_labels: {job: drover, node: ams, site: nl, severity: info}
            exp_annotations:
              summary: Packets for a paused pod were lost.
              description: ams has dropped packets that it held for a pod.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#moves-fail-or-pause-too-long

  - name: DroverPodFrozenByMove
    interval: 1m
    input_series:
      - {series: 'drover_migration_frozen_seconds{job="drover", instance="a", node="ams", site="nl", pod="redis", target="fra"}', values: 0 0 30 90}
    alert_rule_test:
      - {alertname: DroverPodFrozenByMove, eval_time: 2m}
      - alertname: DroverPodFrozenByMove
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: drover, instance: a, node: ams, site: nl, pod: redis, target: fra, severity: critical}
            exp_annotations:
              summary: A move keeps a pod frozen.
              description: redis has been frozen on ams for 1m 30s.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-pod-stays-frozen

  - name: DroverPodsFenced
    interval: 1m
    input_series:
      - {series: 'drover_fenced_pods{job="drover", instance="a", node="ams", site="nl"}', values: 0 2 0 0 2x3}
    alert_rule_test:
      - {alertname: DroverPodsFenced, eval_time: 2m}
      - alertname: DroverPodsFenced
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: drover, instance: a, node: ams, site: nl, severity: critical}
            exp_annotations:
              summary: A node has frozen its pods.
              description: ams has no lease, and has frozen its pods that have a failover policy.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-pod-stays-frozen

  - name: DroverFailover
    interval: 1m
    input_series:
      - {series: 'drover_failovers_total{job="drover", instance="a", node="ams", site="nl", origin="standby"}', values: 0x5 1x5}
    alert_rule_test:
      - {alertname: DroverFailover, eval_time: 5m}
      - alertname: DroverFailover
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: drover, origin: standby, severity: warning}
            exp_annotations:
              summary: Pods have failed over.
              description: A node was lost. Its pods have resumed elsewhere from their standby state.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#pods-have-failed-over

  - name: DroverPodsStranded
    interval: 1m
    input_series:
      - {series: 'drover_failover_stranded_pods{job="drover", instance="a", node="ams", site="nl"}', values: 0 2 0 0 2x5}
    alert_rule_test:
      - {alertname: DroverPodsStranded, eval_time: 3m}
      - alertname: DroverPodsStranded
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: drover, severity: critical}
            exp_annotations:
              summary: Pods cannot fail over.
              description: "Pods of lost nodes that no other node can take: 2."
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#pods-have-failed-over

  - name: DroverStandbyStale
    interval: 1m
    input_series:
      - {series: 'drover_standby_interval_seconds{job="drover", instance="a", node="ams", site="nl", pod="redis"}', values: 30x40}
      - {series: 'drover_standby_lag_seconds{job="drover", instance="a", node="ams", site="nl", pod="redis"}', values: 100x15 160+60x24}
    alert_rule_test:
      - {alertname: DroverStandbyStale, eval_time: 15m}
      - alertname: DroverStandbyStale
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: drover, instance: a, node: ams, site: nl, pod: redis, severity: warning}
            exp_annotations:
              summary: A standby is out of date.
              description: The standby of redis is missing or much older than its interval.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-standby-is-out-of-date

  - name: DroverStandbyStale without any standby
    interval: 1m
    input_series:
      - {series: 'drover_standby_interval_seconds{job="drover", instance="a", node="ams", site="nl", pod="redis"}', values: 30x20}
    alert_rule_test:
      - {alertname: DroverStandbyStale, eval_time: 9m}
      - alertname: DroverStandbyStale
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: drover, instance: a, node: ams, site: nl, pod: redis, severity: warning}
            exp_annotations:
              summary: A standby is out of date.
              description: The standby of redis is missing or much older than its interval.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-standby-is-out-of-date

  - name: DroverPodRestarting
    interval: 1m
    input_series:
      - {series: 'drover_container_restarts_total{job="drover", instance="a", node="ams", site="nl", pod="redis"}', values: 20x30 21x5 22+1x5}
    alert_rule_test:
      - {alertname: DroverPodRestarting, eval_time: 35m}
      - alertname: DroverPodRestarting
        eval_time: 42m
        exp_alerts:
          - exp_labels: {job: drover, instance: a, node: ams, site: nl, pod: redis, severity: warning}
            exp_annotations:
              summary: A pod restarts repeatedly.
              description: The containers of redis have restarted at least four times in 30 minutes.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-pod-keeps-restarting

  - name: DroverCertificateExpiring
    interval: 1m
    input_series:
      - {series: 'drover_certificate_expiry_timestamp_seconds{job="drover", instance="a", node="ams", site="nl", certificate="node"}', values: 1815600x45}
    alert_rule_test:
      - {alertname: DroverCertificateExpiring, eval_time: 19m}
      - alertname: DroverCertificateExpiring
        eval_time: 40m
        exp_alerts:
          - exp_labels: {job: drover, instance: a, node: ams, site: nl, certificate: node, severity: warning}
            exp_annotations:
              summary: A certificate expires soon.
              description: The node certificate on ams expires in less than 21 days.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#a-certificate-expires-soon

  - name: DroverStoreNearLimit
    interval: 1m
    input_series:
      - {series: 'drover_store_used_bytes{job="drover", instance="a", node="ams", site="nl", kind="pods"}', values: 50x20 95x20}
      - {series: 'drover_store_used_bytes{job="drover", instance="a", node="ams", site="nl", kind="kept"}', values: 49x41}
      - {series: 'drover_store_limit_bytes{job="drover", instance="a", node="ams", site="nl"}', values: 100x41}
      - {series: 'drover_store_used_bytes{job="drover", instance="b", node="fra", site="de", kind="pods"}', values: 50x41}
      - {series: 'drover_store_limit_bytes{job="drover", instance="b", node="fra", site="de"}', values: 0x41}
    alert_rule_test:
      - {alertname: DroverStoreNearLimit, eval_time: 20m}
      - alertname: DroverStoreNearLimit
        eval_time: 40m
        exp_alerts:
          - exp_labels: {job: drover, instance: a, node: ams, site: nl, severity: warning}
            exp_annotations:
              summary: A node is close to its diskLimit.
              description: ams uses 95% of its diskLimit.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#the-disk-is-almost-full

  - name: DroverDiskAlmostFull
    interval: 1m
    input_series:
      - {series: 'drover_filesystem_free_bytes{job="drover", instance="a", node="ams", site="nl", store="state"}', values: 20x20 5x20}
      - {series: 'drover_filesystem_size_bytes{job="drover", instance="a", node="ams", site="nl", store="state"}', values: 100x41}
    alert_rule_test:
      - {alertname: DroverDiskAlmostFull, eval_time: 20m}
      - alertname: DroverDiskAlmostFull
        eval_time: 40m
        exp_alerts:
          - exp_labels: {job: drover, instance: a, node: ams, site: nl, store: state, severity: warning}
            exp_annotations:
              summary: A file system of drover is almost full.
              description: The state file system of ams has 5% free.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#the-disk-is-almost-full

  - name: DroverWorkloadShortOfPods
    interval: 1m
    input_series:
      - {series: 'drover_object_unhealthy{job="drover", node="ams", kind="Deployment", name="web.shop", reason="ShortOfPods"}', values: 1x5 stale}
      - {series: 'drover_object_unhealthy{job="drover", node="fra", kind="Deployment", name="web.shop", reason="ShortOfPods"}', values: 1x20}
      - {series: 'drover_object_unhealthy{job="drover", node="nyc", kind="Deployment", name="web.shop", reason="ShortOfPods"}', values: 1x20}
      - {series: 'drover_object_unhealthy{job="drover", node="fra", kind="Deployment", name="brief", reason="ShortOfPods"}', values: 1x9 stale}
      - {series: 'drover_object_unhealthy{job="drover", node="fra", kind="Deployment", name="other", reason="Failed"}', values: 1x20}
    alert_rule_test:
      - {alertname: DroverWorkloadShortOfPods, eval_time: 9m}
      - alertname: DroverWorkloadShortOfPods
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: drover, kind: Deployment, name: web.shop, severity: warning}
            exp_annotations:
              summary: A workload is short of ready pods.
              description: Deployment web.shop has had too few ready pods for 10 minutes.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#an-application-is-not-ready

  - name: DroverWorkloadFailed
    interval: 1m
    input_series:
      - {series: 'drover_object_unhealthy{job="drover", node="ams", kind="Job", name="web.shop", reason="Failed"}', values: 1x0 stale}
      - {series: 'drover_object_unhealthy{job="drover", node="fra", kind="Job", name="web.shop", reason="Failed"}', values: 1x20}
      - {series: 'drover_object_unhealthy{job="drover", node="nyc", kind="Job", name="web.shop", reason="Failed"}', values: 1x20}
      - {series: 'drover_object_unhealthy{job="drover", node="fra", kind="Job", name="brief", reason="Failed"}', values: 1x0 stale}
      - {series: 'drover_object_unhealthy{job="drover", node="fra", kind="Job", name="other", reason="ShortOfPods"}', values: 1x20}
    alert_rule_test:
      - {alertname: DroverWorkloadFailed, eval_time: 0m}
      - alertname: DroverWorkloadFailed
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: drover, kind: Job, name: web.shop, severity: warning}
            exp_annotations:
              summary: A Job or a rollout has failed.
              description: Job web.shop has failed.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#an-application-is-not-ready

  - name: DroverServiceWithoutEndpoints
    interval: 1m
    input_series:
      - {series: 'drover_object_unhealthy{job="drover", node="ams", kind="Service", name="web.shop", reason="NoEndpoints"}', values: 1x2 stale}
      - {series: 'drover_object_unhealthy{job="drover", node="fra", kind="Service", name="web.shop", reason="NoEndpoints"}', values: 1x20}
      - {series: 'drover_object_unhealthy{job="drover", node="nyc", kind="Service", name="web.shop", reason="NoEndpoints"}', values: 1x20}
      - {series: 'drover_object_unhealthy{job="drover", node="fra", kind="Service", name="brief", reason="NoEndpoints"}', values: 1x4 stale}
      - {series: 'drover_object_unhealthy{job="drover", node="fra", kind="Service", name="other", reason="Failed"}', values: 1x20}
    alert_rule_test:
      - {alertname: DroverServiceWithoutEndpoints, eval_time: 4m}
      - alertname: DroverServiceWithoutEndpoints
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: drover, kind: Service, name: web.shop, severity: critical}
            exp_annotations:
              summary: A Service has no endpoints.
              description: No pod has served web.shop for 5 minutes.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#an-application-is-not-ready

  - name: DroverPodNotReady
    interval: 1m
    input_series:
      - {series: 'drover_object_unhealthy{job="drover", node="ams", kind="Pod", name="web.shop", reason="NotReady"}', values: 1x5 stale}
      - {series: 'drover_object_unhealthy{job="drover", node="fra", kind="Pod", name="web.shop", reason="NotReady"}', values: 1x20}
      - {series: 'drover_object_unhealthy{job="drover", node="nyc", kind="Pod", name="web.shop", reason="NotReady"}', values: 1x20}
      - {series: 'drover_object_unhealthy{job="drover", node="fra", kind="Pod", name="brief", reason="NotReady"}', values: 1x9 stale}
      - {series: 'drover_object_unhealthy{job="drover", node="fra", kind="Pod", name="other", reason="Failed"}', values: 1x20}
    alert_rule_test:
      - {alertname: DroverPodNotReady, eval_time: 9m}
      - alertname: DroverPodNotReady
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: drover, kind: Pod, name: web.shop, severity: warning}
            exp_annotations:
              summary: A pod is not ready.
              description: web.shop has not been ready for 10 minutes.
              runbook_url: https://github.com/drover-mesh/drover/blob/main/docs/metrics.md#an-application-is-not-ready
