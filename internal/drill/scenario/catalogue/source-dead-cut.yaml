# Both faults strike at the same point. The agent stays down until the links are back.
name: source-dead-cut
description: Kill the source's agent and cut its node off during a move.
steps:
  - move: {}
    faults:
      - kind: partition
        node: source
        at: any # the seed picks a point; or name one, such as source.freeze
        for: 4s
      - kind: kill
        process: agent
        node: source
        at: any # the seed picks a point; or name one, such as source.freeze
        for: 4s
