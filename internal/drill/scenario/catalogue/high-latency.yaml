# Each round trip after the freeze adds to the pause. Outside a lab, the kernel needs netem.
name: high-latency
description: Delay the packets between source and target by 100 ms.
steps:
  - move: {}
    faults:
      - kind: delay
        node: source
        peers: [target]
        delay: 100ms
        # The seed picks one of these points.
        at: [source.presync, source.precopy]
        for: 8s
