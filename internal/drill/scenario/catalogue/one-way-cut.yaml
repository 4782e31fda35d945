# The target hears the source, but its answers are lost.
# The move completes or rolls back, and the pod keeps its memory and connections.
name: one-way-cut
description: Drop the target's packets to the source during a move.
steps:
  - move: {}
    faults:
      - kind: partition
        node: target
        peers: [source]
        oneWay: true
        # The seed picks one of these points.
        at: [source.presync, source.precopy, source.freeze, source.seized, target.restore, target.gate]
        for: 5s
