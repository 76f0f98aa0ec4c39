# .github/workflows/deploy.yml: after each push to main, /site/current is replaced on all servers.
# The runner has to reach TCP port 24783 of the server that is named in the last line.
# Secret CIRUELA_KEY: the text of a private key, whose public key is in master.key of the servers.
# Variable CIRUELA_CLUSTER: the fingerprint of the cluster key, SHA256:...; empty for an open cluster. Each runner is new,
# so without it any machine on the way can answer in the place of the server, and gets the upload.
# Variable CIRUELA_PACKAGE: the URL of the file that npm pack makes of Ciruela. npm 12 installs no URLs, so curl downloads it.
# Variable CIRUELA_PACKAGE_SHA256: the checksum of that file, from sha256sum. It is verified because the program gets the signing key.
# With --confirm all the step fails after 30 minutes (--deadline) while a server is down; --confirm 2 is content with two servers.
name: deploy
on:
  push:
    branches: [main]
# A later push waits for the upload of an earlier one.
concurrency: deploy
jobs:
  deploy:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 24
      - run: npm ci && npm run build # writes ./build
      - run: |
          curl --fail --silent --show-error --location --output /tmp/ciruela.tgz "$CIRUELA_PACKAGE"
          echo "$CIRUELA_PACKAGE_SHA256  /tmp/ciruela.tgz" | sha256sum --check --strict
          npm install --global --ignore-scripts /tmp/ciruela.tgz
        env:
          CIRUELA_PACKAGE: ${{ vars.CIRUELA_PACKAGE }}
          CIRUELA_PACKAGE_SHA256: ${{ vars.CIRUELA_PACKAGE_SHA256 }}
      - run: ciruela sync --confirm all --replace ./build:/site/current node1.example.org
        env:
          CIRUELA_KEY: ${{ secrets.CIRUELA_KEY }}
          CIRUELA_CLUSTER: ${{ vars.CIRUELA_CLUSTER }}
