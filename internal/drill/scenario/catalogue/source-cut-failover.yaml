# The fault outlasts the lease. If the node owns the pod at that point, another node takes the pod over.
name: source-cut-failover
description: Cut the source off during a move, until its lease expires.
allow: [state-loss]
needsFailover: true
steps:
  - move: {}
    faults:
      - kind: partition
        node: source
        # The seed picks one of these points.
        at: [source.presync, source.seized, target.restore, target.gate, target.resume, target.release, target.complete, source.retire]
        for: 16s
