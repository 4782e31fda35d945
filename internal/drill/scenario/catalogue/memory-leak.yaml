# The site's memory is limited, and a process beside the pod leaks until the OOM kill. A pod that is still there dies first.
name: memory-leak
description: Leak the memory of the pod's node. The mesh must move the pod before the OOM kill.
steps:
  - evacuate: {}
    faults:
      - kind: memory-leak
        memory: 1GiB
        for: 2m
