# Unlike SIGKILL, a panic runs deferred calls. It strikes the agent that reaches the point.
name: agent-panic
description: Make an agent panic during a move.
steps:
  - move: {}
    faults:
      - kind: panic
        at: any # the seed picks a point; or name one, such as source.freeze
