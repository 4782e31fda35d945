# The copy slows down.
# The move completes or rolls back, and the pod keeps its memory and connections.
name: packet-loss
description: Drop 10% of the packets between source and target.
steps:
  - move: {}
    faults:
      - kind: loss
        node: source
        peers: [target]
        percent: 10
        # The seed picks one of these points.
        at: [source.presync, source.precopy]
        for: 8s
