# Run this first: it shows the pause that clients see when nothing goes wrong.
name: moves
description: Move the pod three times without a fault.
steps:
  - repeat:
      times: 3
      steps:
        - move: {}
