# If the host had the only copy of the pod's memory, the mesh must report the loss.
name: source-host
description: Cut the source's power during a move.
allow: [state-loss]
steps:
  - move: {}
    faults:
      - kind: power-loss
        node: source
        at: any # the seed picks a point; or name one, such as source.freeze
        for: 3s
