# The memory counts against the pod's limit. Raise the size to bring the pod close to it.
name: memory-pressure
description: Use up memory in the pod's cgroup during a move.
steps:
  - move: {}
    faults:
      - kind: memory-pressure
        node: source
        memory: 64MiB
        at: source.preflight
        for: 5s
