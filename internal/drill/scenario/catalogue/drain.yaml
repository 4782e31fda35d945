# If the node has other pods, add "allow: [other-pods]". The node is uncordoned afterwards.
name: drain
description: Drain the pod's node, and kill the leader's agent meanwhile.
steps:
  - drain: {node: source}
    faults:
      - kind: kill
        process: agent
        node: leader
        at: source.presync
