# Without a node, the fault strikes the end of the move that reaches the point.
# The move completes or rolls back, and the pod keeps its memory and connections.
name: criu-crash
description: Kill CRIU during the dump or the restore.
steps:
  - move: {}
    faults:
      - kind: kill
        process: criu
        # The seed picks one of these points.
        at: [source.seized, source.dumped, target.gate, target.resume]
