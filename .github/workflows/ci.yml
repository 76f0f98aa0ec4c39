name: CI
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          check-latest: true
          cache: npm
      - run: .ci/run
      - run: packaging/release/smoke-test.sh "$(npm run --silent executable -- "$RUNNER_TEMP")"
      # Installations of earlier releases keep working on the oldest Node.js that those supported.
      - uses: actions/setup-node@v7
        with:
          node-version: "20.19"
      - run: npm start
  # Servers need Linux with glibc, so these jobs build the package and run only the client's own tests.
  client:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: macOS, runner: macos-15 }
          - { name: Windows, runner: windows-2022 }
          - { name: Alpine, runner: ubuntu-24.04, container: "node:26-alpine" }
    name: client (${{ matrix.name }})
    runs-on: ${{ matrix.runner }}
    container: ${{ matrix.container }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - if: ${{ !matrix.container }}
        uses: actions/setup-node@v7
        with:
          node-version: 26
          cache: npm
      - run: npm ci
      - run: npm run test:client
