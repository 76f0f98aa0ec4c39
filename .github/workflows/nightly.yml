# Runs test:full in parts, the interoperability cases, every system test and chaos. The release check supplies the list, so a new
# system test needs no entry here.
name: Nightly
on:
  schedule:
    - cron: "41 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: nightly
jobs:
  list:
    # A private repository pays for its runners, so it must opt in to the schedule.
    if: github.event_name != 'schedule' || !github.event.repository.private || vars.SCHEDULED_TESTS == 'true'
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          cache: npm
      - run: npm ci
      - id: list
        shell: bash # Naming the shell enables pipefail.
        # The other two parts have their own workflows.
        run: |
          parts=$(npm run --silent release-check -- --json | jq -c 'map(select(.name != "ci" and .name != "seed-hunt"))')
          echo "parts=$parts" >> "$GITHUB_OUTPUT"
  test:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        include: ${{ fromJSON(needs.list.outputs.parts) }}
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The system tests need root and Debian's packages, and create namespaces, loop devices and mounts.
    container:
      # The tests of the executable use the Node.js that releases contain.
      image: node:${{ contains(fromJSON('["packaging/executable", "packaging/github-action"]'), matrix.name) && 24 || 26 }}-bookworm
      # Podman's store cannot be on the container's own overlayfs, and a private cgroup namespace delegates no controllers.
      options: --privileged --init --shm-size 2g --volume /dev:/dev --volume /tmp --cgroupns=host
    env:
      DEBIAN_FRONTEND: noninteractive
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # The compatibility tests build earlier releases from the history.
      - run: git config --system --add safe.directory '*'
      - run: apt-get update && apt-get install --yes --no-install-recommends fuse3 ${{ join(matrix.packages, ' ') }}
      - if: ${{ matrix.name == 'reader-examples' }}
        uses: actions/setup-go@v6
        with:
          go-version: "1.25"
          cache: false
      - if: ${{ startsWith(matrix.name, 'windows/') }}
        run: |
          curl --fail --silent --show-error --output /opt/node.exe "https://nodejs.org/dist/$(node --version)/win-x64/node.exe"
          echo CIRUELA_WINDOWS_NODE=/opt/node.exe >> "$GITHUB_ENV"
      # Debian has none of these programs.
      - if: ${{ contains(fromJSON('["packaging/helm-chart", "packaging/helm-upgrade", "packaging/kubernetes", "packaging/release", "recipes/traefik"]'), matrix.name) }}
        uses: mamba-org/setup-micromamba@v2
        with:
          environment-name: tools
          create-args: --channel conda-forge actionlint etcd kubernetes-client kubernetes-helm kubernetes-server traefik
          init-shell: none
          micromamba-root-path: /opt/mamba
      - run: echo /opt/mamba/envs/tools/bin >> "$GITHUB_PATH"
      - run: npm ci
      - name: Run the part
        run: ${{ join(matrix.command, ' ') }}
