# The memory counts against the limit of the whole pod, not a container's. The kernel kills the load first.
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
