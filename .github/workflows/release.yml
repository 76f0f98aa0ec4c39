# Builds and publishes a release from the tag vVERSION. Every address derives from the repository that runs this workflow.
# It needs no settings. CONTRIBUTING.md lists the optional repository variables.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
env:
  IMAGE_REGISTRY: ${{ vars.IMAGE_REGISTRY }}
  IMAGE: ${{ vars.IMAGE_REGISTRY && format('{0}/{1}', vars.IMAGE_REGISTRY, github.repository) || '' }}
  # Only Enterprise Cloud has attestations for private repositories.
  ATTEST: ${{ !github.event.repository.private || vars.ATTEST == 'true' }}
defaults:
  run:
    shell: bash # Naming the shell enables pipefail.
jobs:
  # These jobs run the dependencies' code, so they have no permission to publish, and use no cache.
  build:
    strategy:
      matrix:
        include:
          - { arch: x64, runner: ubuntu-24.04, kinds: "" }
          - { arch: arm64, runner: ubuntu-24.04-arm, kinds: image executable deb }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 24 # Node.js 26 needs libatomic.so.1, which minimal servers do not have.
          check-latest: true # The release bundles this Node.js.
          package-manager-cache: false
      - run: command -v podman || { sudo apt-get update && sudo apt-get install --yes podman; }
      - run: npm ci
      - run: npm run release -- --tag "$GITHUB_REF_NAME" --image "$IMAGE" --output "$RUNNER_TEMP/release" ${{ matrix.kinds }}
        env:
          DEBFULLNAME: ${{ vars.DEBFULLNAME }}
          DEBEMAIL: ${{ vars.DEBEMAIL }}
      - run: packaging/release/smoke-test.sh "$RUNNER_TEMP"/release/ciruela-*-linux-*
      - run: packaging/release/smoke-test.sh "$RUNNER_TEMP"/release/ciruela-*-image-*.tar
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.arch }}
          path: ${{ runner.temp }}/release
  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          path: ${{ runner.temp }}/built
      - run: packaging/release/merge.sh release "$RUNNER_TEMP"/built/*
      - uses: actions/attest-build-provenance@v3
        if: env.ATTEST == 'true'
        with:
          subject-checksums: release/SHA256SUMS
      - id: image
        if: env.IMAGE != ''
        run: |
          podman login --username "$GITHUB_ACTOR" --password-stdin "$IMAGE_REGISTRY" <<<"$GH_TOKEN"
          digest=$(packaging/release/push-image.sh release "docker://${IMAGE,,}:${GITHUB_REF_NAME#v}")
          printf 'name=%s\ndigest=%s\n' "${IMAGE,,}" "$digest" >>"$GITHUB_OUTPUT"
        env:
          GH_TOKEN: ${{ github.token }}
      - uses: actions/attest-build-provenance@v3
        if: env.ATTEST == 'true' && env.IMAGE != ''
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.image.outputs.digest }}
      # The release comes last, so that its chart never names a missing image.
      - run: |
          if [[ $GITHUB_REF_NAME == *-* ]]; then is_early=true; else is_early=false; fi
          notes="See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
          gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease="$is_early" --notes "$notes" release/*
        env:
          GH_TOKEN: ${{ github.token }}
