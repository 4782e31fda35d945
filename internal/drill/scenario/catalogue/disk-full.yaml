# The move completes or rolls back, and the pod keeps its memory and connections.
name: disk-full
description: Fill the disk of the target's store during a move.
steps:
  - move: {}
    faults:
      - kind: disk-full
        node: target
        # The seed picks one of these points.
        at: [target.reserve, source.presync]
        for: 4s
