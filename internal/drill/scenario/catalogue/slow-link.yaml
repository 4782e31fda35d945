# A pod that writes memory faster than the link carries it cannot converge until the limit ends.
name: slow-link
description: Limit the link between source and target to 10 Mbit/s.
steps:
  - move: {}
    faults:
      - kind: rate
        node: source
        peers: [target]
        rate: 10mbit
        # The seed picks one of these points.
        at: [source.presync, source.precopy]
        for: 8s
