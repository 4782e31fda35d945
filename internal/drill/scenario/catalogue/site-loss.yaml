# The site must stop its copy of the pod before a node of another site starts one.
name: site-loss
description: Cut the pod's whole site off until its leases expire.
allow: [state-loss]
needsFailover: true
steps:
  - wait: 21s
    faults:
      - kind: partition
        node: site:source
        after: 1s
        for: 20s
checks:
  settleWithin: 1m
