# The memory counts against the limit of a Kubernetes pod as a whole, but not against that of a container.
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
