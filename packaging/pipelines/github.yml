# .github/workflows/deploy.yml: deploys the target `production` of ciruela.yaml after each push to main.
# Create and commit that file first: ciruela init --source build --dir /site/current --cluster SHA256:... web1.example.org web2.example.org
# The runner must be able to reach TCP port 24783 on one of the target's hosts. Behind an HTTP proxy, set CIRUELA_PROXY for `ciruela sync`.
# Secret CIRUELA_KEY, of the environment `production`: the private deploy key. On the servers, put its public key in a file that the base
# directory lists in `upload-keys`. A key in master.key also works, but may deploy everywhere.
# In a private repository, environments need a paid plan. On GitHub Free, delete the line `environment: production` and make CIRUELA_KEY
# a repository secret. The build job still does not receive it, but a workflow on any branch can then read it.
# Variable CIRUELA_CLUSTER: the fingerprint of the cluster key (SHA256:...), or empty to use the one in ciruela.yaml. A fresh runner knows no
# clusters, so it refuses a server with a cluster key unless it has the fingerprint.
# Replace OWNER/REPOSITORY@TAG below with the repository and the tag of your Ciruela release. Its action.yml describes the inputs.
# Variable CIRUELA_SHA256, optional: the executable's checksum from the release's SHA256SUMS. It pins the client, which receives the deploy key.
# Variable SITE_URL, optional: a page that must respond after the deployment. If it does not, the job rolls back its own build and fails.
# With `confirm: majority` in ciruela.yaml, the job succeeds while a minority of servers is down. Add the argument --confirm=all to require every server.
name: deploy
on:
  push:
    branches: [main]
# A later push waits for the earlier deployment to finish.
concurrency: deploy
permissions:
  contents: read
jobs:
  # The build runs the scripts of every dependency, so it gets a runner of its own, on which the deploy key is never present.
  build:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npm ci && npm run build # writes ./build
      # An artifact alone would lose executable bits, symbolic links and hidden files.
      - run: tar -cf build.tar -C build .
      - uses: actions/upload-artifact@v7
        with:
          name: build
          path: build.tar
  deploy:
    needs: build
    runs-on: ubuntu-latest
    environment: production
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: build
          path: ${{ runner.temp }}/artifact
      - run: rm -rf build && mkdir build && tar -xf "$RUNNER_TEMP/artifact/build.tar" -C build
      - uses: OWNER/REPOSITORY@TAG
        with:
          key: ${{ secrets.CIRUELA_KEY }}
          cluster: ${{ vars.CIRUELA_CLUSTER }}
          sha256: ${{ vars.CIRUELA_SHA256 }}
          target: production
          arguments: --rollback-on-failure
          # Replace curl with your own test. It runs without the deploy key, and a failure undoes only this job's build.
          test: '[ -z "$SITE_URL" ] || curl --fail --silent --show-error --retry 3 --output /dev/null "$SITE_URL"'
        env:
          SITE_URL: ${{ vars.SITE_URL }}
