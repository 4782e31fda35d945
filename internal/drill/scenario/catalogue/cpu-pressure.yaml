# The load competes with the containers for the pod's share of the CPU.
name: cpu-pressure
description: Load the CPU in the pod's cgroup during a move.
steps:
  - move: {}
    faults:
      - kind: cpu-pressure
        node: source
        cores: 1
        at: source.preflight
        for: 5s
