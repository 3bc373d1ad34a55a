# One part of the full tier or of the soak. It runs as root, since the tests need namespaces, tracing and network devices.
name: Part of a tier

on:
  workflow_call:
    inputs:
      name:
        description: Names the job's logs.
        required: true
        type: string
      arguments:
        description: The arguments of scripts/test.sh.
        required: true
        type: string

permissions:
  contents: read

jobs:
  test:
    name: ${{ inputs.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # Tests of upgrades build earlier releases.
      - uses: actions/setup-dotnet@v5
        with:
          global-json-file: global.json
      - uses: actions/setup-node@v5
        with:
          node-version-file: console/package.json
      - uses: mamba-org/setup-micromamba@v2 # For the object store.
        with:
          init-shell: none
      - name: Run the tests
        env:
          ARGUMENTS: ${{ inputs.arguments }}
        run: |
          read -ra arguments <<< "$ARGUMENTS"
          sudo git config --system safe.directory "$PWD"
          sudo env "PATH=$PATH" scripts/test.sh --no-skips "${arguments[@]}"
      - if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: logs-${{ inputs.name }}
          path: |
            artifacts/*.log
            artifacts/tests/*.log
            artifacts/seeded-bugs/*.log
