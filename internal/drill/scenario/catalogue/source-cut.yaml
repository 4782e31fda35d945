# The move completes or rolls back, and the pod keeps its memory and connections.
name: source-cut
description: Cut the source off from all other nodes during a move.
steps:
  - move: {}
    faults:
      - kind: partition
        node: source
        at: any # the seed picks a point; or name one, such as source.freeze
        for: 5s
