# The agent hangs with its connections open, and then continues with a stale view of the mesh.
name: agent-pause
description: Pause the source's agent during a move.
steps:
  - move: {}
    faults:
      - kind: pause
        process: agent
        node: source
        at: any # the seed picks a point; or name one, such as source.freeze
        for: 3s
