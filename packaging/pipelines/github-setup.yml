# .github/workflows/setup.yml: applies the cluster directory of the target `production` after each push to main.
# It has no `paths` filter, because GitHub examines only the first files of a large push, and could skip a revocation.
# The runner must reach every server over SSH, and the target's hosts or proxy. Whoever can push to main becomes root on the servers, so
# protect that branch, and restrict the environment `cluster` to it. Do not add a dry run for pull requests: it needs the same key, which
# the author of a pull request could then read.
# Secret SSH_KEY, of the environment `cluster`: a private Ed25519 key without a passphrase. Let it log in to every server as the user that
# cluster.yaml names, who must be root or have sudo without a password. Also add its public key to master.key, for the final checks.
# Variable SSH_KNOWN_HOSTS: the lines of your known_hosts for the servers (ssh-keygen -F HOST). Add a server here before you commit its line.
# Variable CIRUELA_URL: the URL of a release's single executable for the runner's architecture, ciruela-VERSION-linux-ARCH. The job installs
# that release on new servers, and upgrades no other.
# Variable CIRUELA_SHA256: its checksum from the release's SHA256SUMS.
name: setup
on:
  push:
    branches: [main]
  # To update a server that was down, start the workflow by hand.
  workflow_dispatch:
# One job runs at a time. A waiting job may be replaced by a later one, which also applies its changes.
concurrency: setup
permissions:
  contents: read
jobs:
  setup:
    runs-on: ubuntu-latest
    environment: cluster
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # setup finds the configuration of the servers in the history
          persist-credentials: false
      - name: Install Ciruela
        run: |
          curl --fail --silent --show-error --location --output "$RUNNER_TEMP/ciruela" "$CIRUELA_URL"
          echo "$CIRUELA_SHA256  $RUNNER_TEMP/ciruela" | sha256sum --check --strict
          chmod +x "$RUNNER_TEMP/ciruela"
          echo "$RUNNER_TEMP" >> "$GITHUB_PATH"
        env:
          CIRUELA_URL: ${{ vars.CIRUELA_URL }}
          CIRUELA_SHA256: ${{ vars.CIRUELA_SHA256 }}
      - name: Configure SSH
        run: |
          umask 077
          mkdir -p ~/.ssh
          echo "$SSH_KEY" > ~/.ssh/id_ed25519
          echo "$SSH_KNOWN_HOSTS" > ~/.ssh/known_hosts
        env:
          SSH_KEY: ${{ secrets.SSH_KEY }}
          SSH_KNOWN_HOSTS: ${{ vars.SSH_KNOWN_HOSTS }}
      - run: ciruela setup --target production --yes --no-upgrade --identity ~/.ssh/id_ed25519
      - if: always() # a self-hosted runner keeps its home directory
        run: rm -f ~/.ssh/id_ed25519
