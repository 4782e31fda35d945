# The transport must detect each damaged packet and send it again.
name: corruption
description: Corrupt 3% of the packets between source and target.
steps:
  - move: {}
    faults:
      - kind: corruption
        node: source
        peers: [target]
        percent: 3
        # The seed picks one of these points.
        at: [source.presync, source.precopy]
        for: 8s
