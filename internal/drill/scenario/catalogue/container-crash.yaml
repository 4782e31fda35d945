# The pod's restartPolicy must bring the service back.
name: container-crash
description: Kill the pod's first container.
allow: [state-loss]
steps:
  - wait: 3s
    faults:
      - kind: kill
        process: container
        node: source
        after: 1s
