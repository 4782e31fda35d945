# Clients wait, and keep their connections. A strict liveness probe may restart the container.
name: container-pause
description: Pause the pod's first container, then move the pod.
steps:
  - wait: 4s
    faults:
      - kind: pause
        process: container
        node: source
        after: 1s
        for: 2s
  - move: {}
