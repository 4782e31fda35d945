# The pod stays frozen meanwhile, so its clients see a longer pause.
name: criu-pause
description: Pause CRIU during the dump or the restore.
steps:
  - move: {}
    faults:
      - kind: pause
        process: criu
        # The seed picks one of these points.
        at: [source.seized, source.dumped, target.gate, target.resume]
        for: 2s
