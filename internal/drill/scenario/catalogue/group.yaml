# The pod moves together with the pods that have the label drill=group. A lab starts two of them.
# When its dump fails, all of them roll back. The second move takes them all.
name: group
description: Fail one member of a group during the cutover.
steps:
  - move: {with: drill=group}
    faults:
      - kind: kill
        process: criu
        at: source.seized
  - move: {with: drill=group}
