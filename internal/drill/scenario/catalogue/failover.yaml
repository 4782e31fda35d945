# The pod restarts or resumes from its standby, as its failover policy says.
name: failover
description: Isolate the pod's node until another takes the pod over.
allow: [state-loss]
steps:
  - failover: {}
checks:
  settleWithin: 1m
