name: as-root
description: Installs Go and micromamba, runs tests as root, and keeps their results.

inputs:
  command:
    description: The shell command.
    required: true
  results:
    description: The name of the artifact.
    required: true

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version-file: go.mod
        cache: false # root has caches of its own
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    - shell: bash
      env:
        COMMAND: ${{ inputs.command }}
      run: |
        sudo git config --system --add safe.directory '*'
        sudo env "PATH=$PATH" CI=true bash -c "$COMMAND"
    - if: always()
      shell: bash
      run: sudo mkdir -p build && sudo chmod -R a+rX build
    - if: always()
      uses: actions/upload-artifact@v4
      with:
        name: ${{ inputs.results }}
        path: |
          build/*.json
          build/*-logs
        if-no-files-found: ignore
