# The agent restarts and continues from its journal.
# The move completes or rolls back, and the pod keeps its memory and connections.
name: target-crash
description: Kill the target's agent during a move.
steps:
  - move: {}
    faults:
      - kind: kill
        process: agent
        node: target
        at: any # the seed picks a point; or name one, such as source.freeze
