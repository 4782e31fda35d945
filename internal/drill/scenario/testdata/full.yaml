name: nightly
description: Move the shop to Zürich over a bad link.
pod: shop
allow: [state-loss]
steps:
  - move: {to: zrh, mode: pre-copy}
    faults:
      - &link {kind: loss, percent: 2.5, node: source, peers: target, oneWay: true, at: source.freeze, for: 5s}
      - <<: *link
        at: any
  - repeat:
      times: 2
      steps:
        - wait: 10s
          faults:
            - {kind: rate, rate: 20mbit, after: 1s, for: 2s}
            - {kind: memory-pressure, memory: 64Mi, for: 2s}
  - drain:
  - failover: {}
checks:
  probes:
    - name: home
      http:
        port: 8080
      maxFailures: 0
    - connection: {port: 6379, send: "PING\r\n", expect: +PONG}
stopWhen: [home]
