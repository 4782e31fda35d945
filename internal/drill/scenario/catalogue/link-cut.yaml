# Before the freeze, the move waits for the link while the pod serves. After it, the move completes or rolls back.
name: link-cut
description: Cut the link between source and target during a move.
steps:
  - move: {}
    faults:
      - kind: partition
        node: source
        peers: [target]
        # The seed picks one of these points.
        at: [source.presync, source.precopy, source.freeze, source.seized, target.restore, target.gate]
        for: 5s
checks:
  settleWithin: 30s
  # Without probes, the drill connects to the pod's first declared port. To say what your service must do:
  # probes:
  #   - {name: home, http: {port: 80, path: /}, every: 100ms, maxPause: 10s}
  #   - {name: session, connection: {port: 6379, send: "PING\r\n", expect: "+PONG"}}
