# The other servers elect a leader.
# The move completes or rolls back, and the pod keeps its memory and connections.
name: leader-crash
description: Kill the Raft leader's agent during a move.
steps:
  - move: {}
    faults:
      - kind: kill
        process: agent
        node: leader
        at: any # the seed picks a point; or name one, such as source.freeze
