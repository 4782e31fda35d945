# golangci-lint v2. `make lint` runs it with the version pinned in configs/deps.sh.
version: "2"

run:
  timeout: 10m
  build-tags: [root]

linters:
  default: none
  enable:
    - bodyclose
    - copyloopvar
    - depguard
    - errcheck
    - errorlint
    - govet
    - ineffassign
    - misspell
    - nolintlint
    - revive
    - staticcheck
    - unused
    - usestdlibvars

  settings:
    errcheck:
      exclude-functions:
        # Writing to a person's terminal: nobody could do anything about it.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    misspell:
      ignore-rules: [adress, mosquitto] # a test's own mistake; a program's name
    nolintlint:
      allow-unused: true # some are needed for root tests or other architectures only
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: exported
        - name: package-comments
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: error-naming
        - name: error-strings
        - name: increment-decrement
        - name: receiver-naming
        - name: redefines-builtin-id
        - name: unexported-return
    staticcheck:
      checks: [all, -QF*, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022]

    # Who may import whom: docs/ARCHITECTURE.md. test/structure checks the same table by itself and proves that
    # each rule here can fail.
    depguard:
      rules:
        durable:
          list-mode: strict
          files: ["${config-path}/durable/**"]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - $gostd
            - github.com/drover-mesh/drover/durable$
            - github.com/stretchr/testify
        state:
          list-mode: strict
          files: ["${config-path}/state/*.go"]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - $gostd
            - github.com/drover-mesh/drover/state$
            - github.com/stretchr/testify
            - github.com/tidwall/btree$
        quorum:
          list-mode: strict
          files: ["${config-path}/state/quorum/**"]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - $gostd
            - github.com/drover-mesh/drover/state
            - github.com/anishathalye/porcupine
            - github.com/hashicorp/
            - github.com/stretchr/testify
        wire:
          list-mode: strict
          files: ["${config-path}/transport/wire/**"]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - $gostd
            - github.com/drover-mesh/drover/transport/wire
            - github.com/stretchr/testify
        lasting:
          list-mode: strict
          files: ["${config-path}/transport/lasting/**"]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - $gostd
            - github.com/drover-mesh/drover/transport/wire$
            - github.com/stretchr/testify
        transport:
          list-mode: lax
          files: ["${config-path}/transport/*.go"]
          deny: [{pkg: github.com/drover-mesh/drover, desc: "transport imports only durable, state and transport/wire"}]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - github.com/drover-mesh/drover/durable$
            - github.com/drover-mesh/drover/state$
            - github.com/drover-mesh/drover/transport
        volumes:
          list-mode: lax
          files: ["${config-path}/volumes/**"]
          deny: [{pkg: github.com/drover-mesh/drover, desc: "volumes imports only durable and state"}]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - github.com/drover-mesh/drover/durable$
            - github.com/drover-mesh/drover/state$
            - github.com/drover-mesh/drover/volumes
        configs:
          list-mode: strict
          files: ["${config-path}/configs/**"]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - $gostd
            - github.com/drover-mesh/drover/configs
            - github.com/drover-mesh/drover/state$
            - github.com/goccy/go-yaml
            - github.com/stretchr/testify
            - sigs.k8s.io/yaml
        agent-api:
          list-mode: lax
          files: ["${config-path}/agent/api/**"]
          deny: [{pkg: github.com/drover-mesh/drover, desc: "packages under agent/ import only durable and state, never each other"}]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - github.com/drover-mesh/drover/agent/api
            - github.com/drover-mesh/drover/durable$
            - github.com/drover-mesh/drover/state$
        agent-checkpoint:
          list-mode: lax
          files: ["${config-path}/agent/checkpoint/**"]
          deny: [{pkg: github.com/drover-mesh/drover, desc: "packages under agent/ import only durable and state, never each other"}]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - github.com/drover-mesh/drover/agent/checkpoint
            - github.com/drover-mesh/drover/durable$
            - github.com/drover-mesh/drover/state$
        agent-criu:
          list-mode: lax
          files: ["${config-path}/agent/criu/**"]
          deny: [{pkg: github.com/drover-mesh/drover, desc: "packages under agent/ import only durable and state, never each other"}]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - github.com/drover-mesh/drover/agent/criu
            - github.com/drover-mesh/drover/agent/internal/cgroup$
            - github.com/drover-mesh/drover/agent/internal/detached$
            - github.com/drover-mesh/drover/durable$
            - github.com/drover-mesh/drover/state$
            - github.com/drover-mesh/drover/test/isolation$ # tests alone: test/structure
        agent-doctor:
          list-mode: lax
          files: ["${config-path}/agent/doctor/**"]
          deny: [{pkg: github.com/drover-mesh/drover, desc: "packages under agent/ import only durable and state, never each other"}]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - github.com/drover-mesh/drover/agent/doctor
            - github.com/drover-mesh/drover/durable$
            - github.com/drover-mesh/drover/state$
        agent-drill:
          list-mode: lax
          files: ["${config-path}/agent/drill/**"]
          deny: [{pkg: github.com/drover-mesh/drover, desc: "packages under agent/ import only durable and state, never each other"}]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - github.com/drover-mesh/drover/agent/drill
            - github.com/drover-mesh/drover/durable$
            - github.com/drover-mesh/drover/state$
        agent-fence:
          list-mode: lax
          files: ["${config-path}/agent/fence/**"]
          deny: [{pkg: github.com/drover-mesh/drover, desc: "packages under agent/ import only state, never each other"}]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - github.com/drover-mesh/drover/agent/fence
            - github.com/drover-mesh/drover/state$
        agent-gossip:
          list-mode: lax
          files: ["${config-path}/agent/gossip/**"]
          deny: [{pkg: github.com/drover-mesh/drover, desc: "packages under agent/ import only durable and state, never each other"}]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - github.com/drover-mesh/drover/agent/gossip
            - github.com/drover-mesh/drover/durable$
            - github.com/drover-mesh/drover/state$
        agent-internal:
          list-mode: lax
          files: ["${config-path}/agent/internal/**"]
          deny: [{pkg: github.com/drover-mesh/drover, desc: "packages under agent/ import only durable and state, never each other"}]
          allow:
            - github.com/drover-mesh/drover/agent/internal
            - github.com/drover-mesh/drover/test/isolation$ # tests alone: test/structure
        agent-migrate:
          list-mode: strict
          files: ["${config-path}/agent/migrate/**"]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - $gostd
            - github.com/drover-mesh/drover/agent/migrate
            - github.com/drover-mesh/drover/durable$
            - github.com/drover-mesh/drover/state$
            - github.com/drover-mesh/drover/test/isolation$ # tests alone: test/structure
            - github.com/drover-mesh/drover/test/volatile$ # tests alone: test/structure
            - github.com/stretchr/testify
        agent-migrate-converge:
          list-mode: strict
          files: ["${config-path}/agent/migrate/converge/**"]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - $gostd
            - github.com/stretchr/testify
        agent-migrate-decide:
          list-mode: strict
          files: ["${config-path}/agent/migrate/decide/**"]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - $gostd
            - github.com/drover-mesh/drover/state$
            - github.com/stretchr/testify
        agent-pager:
          list-mode: lax
          files: ["${config-path}/agent/pager/**"]
          deny: [{pkg: github.com/drover-mesh/drover, desc: "packages under agent/ import only durable and state, never each other"}]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - github.com/drover-mesh/drover/agent/pager
            - github.com/drover-mesh/drover/agent/internal/cgroup$
            - github.com/drover-mesh/drover/durable$
            - github.com/drover-mesh/drover/state$
            - github.com/drover-mesh/drover/test/isolation$ # tests alone: test/structure
        agent-pod:
          list-mode: lax
          files: ["${config-path}/agent/pod/**"]
          deny: [{pkg: github.com/drover-mesh/drover, desc: "packages under agent/ import only durable and state, never each other"}]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - github.com/drover-mesh/drover/agent/pod
            - github.com/drover-mesh/drover/agent/internal/cgroup$
            - github.com/drover-mesh/drover/agent/internal/detached$
            - github.com/drover-mesh/drover/durable$
            - github.com/drover-mesh/drover/state$
            - github.com/drover-mesh/drover/test/isolation$ # tests alone: test/structure
        agent-preflight:
          list-mode: lax
          files: ["${config-path}/agent/preflight/**"]
          deny: [{pkg: github.com/drover-mesh/drover, desc: "packages under agent/ import only durable and state, never each other"}]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - github.com/drover-mesh/drover/agent/preflight
            - github.com/drover-mesh/drover/agent/internal/cgroup$
            - github.com/drover-mesh/drover/test/isolation$ # tests alone: test/structure
            - github.com/drover-mesh/drover/durable$
            - github.com/drover-mesh/drover/state$
        agent-route:
          list-mode: lax
          files: ["${config-path}/agent/route/**"]
          deny: [{pkg: github.com/drover-mesh/drover, desc: "packages under agent/ import only durable and state, never each other"}]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - github.com/drover-mesh/drover/agent/route
            - github.com/drover-mesh/drover/durable$
            - github.com/drover-mesh/drover/state$
        agent-bpf:
          list-mode: lax
          files: ["${config-path}/agent/bpf/**"]
          deny: [{pkg: github.com/drover-mesh/drover, desc: "packages under agent/ import only durable and state, never each other"}]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - github.com/drover-mesh/drover/agent/bpf
            - github.com/drover-mesh/drover/durable$
            - github.com/drover-mesh/drover/state$
        agent-tunnel:
          list-mode: lax
          files: ["${config-path}/agent/tunnel/**"]
          deny: [{pkg: github.com/drover-mesh/drover, desc: "packages under agent/ import only durable and state, never each other"}]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - github.com/drover-mesh/drover/agent/tunnel
            - github.com/drover-mesh/drover/durable$
            - github.com/drover-mesh/drover/state$
        sim:
          list-mode: strict
          files: ["${config-path}/test/sim/**"]
          allow:
            - github.com/drover-mesh/drover/internal/units$
            - $gostd
            - github.com/drover-mesh/drover/agent/fence$
            - github.com/drover-mesh/drover/agent/migrate/decide$
            - github.com/drover-mesh/drover/state$
            - github.com/drover-mesh/drover/test/sim
            - github.com/hashicorp/raft$
            - github.com/stretchr/testify
        agent:
          list-mode: lax
          files: ["${config-path}/agent/*.go"]
          deny:
            - {pkg: github.com/drover-mesh/drover/cmd, desc: "the agent doesn't know the command line"}
            - {pkg: github.com/drover-mesh/drover/test, desc: "the product doesn't import its tests"}
          allow:
            - github.com/drover-mesh/drover/test/volatile$ # tests alone: test/structure

  exclusions:
    generated: lax
    rules:
      # Most of what is closed was only read. Who writes to a file checks Close (and Sync) without being told.
      - text: "Error return value of `[^`]*[cC]lose` is not checked"
        linters: [errcheck]
      # A test's deferred clean-up and its fakes answer to the test, not to errcheck and doc comments.
      - path: _test\.go
        linters: [errcheck, bodyclose]
      - path: _test\.go
        text: "exported:"
        linters: [revive]

formatters:
  enable:
    - gofmt
    - goimports
  settings:
    goimports:
      local-prefixes: [github.com/drover-mesh/drover]
