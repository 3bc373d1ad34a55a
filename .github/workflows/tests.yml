# The three tiers of docs/internals/tests.md. Each job calls the runner that contributors use.
name: Tests

on:
  push:
  pull_request:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  quick:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-dotnet@v5
        with:
          global-json-file: global.json
      - uses: actions/setup-node@v5
        with:
          node-version-file: console/package.json
      - run: scripts/test.sh --analyzers
      - if: ${{ !cancelled() }}
        run: .ci/checks

  full:
    if: github.event_name == 'pull_request' || (github.event_name == 'push' && github.ref == 'refs/heads/main')
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3, 4]
    uses: ./.github/workflows/tier.yml
    with:
      name: full-${{ matrix.part }}
      arguments: --full --part ${{ matrix.part }}/4

  soak:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3, 4, 5, 6, 7, 8]
    uses: ./.github/workflows/tier.yml
    with:
      name: soak-${{ matrix.part }}
      # Each run has another number, and so new seeds.
      arguments: --soak --part ${{ matrix.part }}/8 --round ${{ github.run_number }}
