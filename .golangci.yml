# golangci-lint v2. `make lint` runs it with the version pinned in configs/deps.sh, after go vet.
version: "2"

run:
  timeout: 30m
  build-tags: [root]

linters:
  default: none
  enable:
    - bodyclose
    - copyloopvar
    - exhaustruct_v5
    - errcheck
    - errorlint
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
    # The agent wires its components with struct literals. A dependency that is left out would be nil at run time.
    exhaustruct_v5:
      explicit-mode: true
      enforce-patterns: ['.*/agent/internal/.*']

  exclusions:
    generated: lax
    rules:
      - path-except: ^agent/([a-z]+|internal/[a-z]+/feature)\.go$
        linters: [exhaustruct_v5]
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
