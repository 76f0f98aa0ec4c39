# Builds the documentation site, and publishes it after each push to main.
#
# To deploy it with Ciruela to /site/docs, set the repository variables DOCS_HOSTS (servers, separated by spaces) and CIRUELA_CLUSTER
# (the cluster key's fingerprint), and the secret CIRUELA_KEY of the environment `docs`. Without DOCS_HOSTS, the site goes to GitHub
# Pages, once you have enabled that with the source "GitHub Actions".
# The variable DOCS_BASE overrides the site's URL path, as a custom domain requires.
name: Documentation
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: docs-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  # This job runs the generator's dependencies, so it has no permission to publish.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npm ci --ignore-scripts && npm ci --ignore-scripts --prefix docs
      - run: npx --no-install tsc -p docs/.vitepress
      - run: npm run build --prefix docs
        env:
          DOCS_BASE: ${{ vars.DOCS_BASE || (vars.DOCS_HOSTS && '/') || format('/{0}/', github.event.repository.name) }}
      # Both jobs below use this artifact, which holds the site as artifact.tar.
      - uses: actions/upload-pages-artifact@v4
        with:
          path: docs/.vitepress/dist
  ciruela:
    if: github.event_name == 'push' && vars.DOCS_HOSTS != ''
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: docs
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npm ci --ignore-scripts && npm run build
      - uses: actions/download-artifact@v8
        with:
          name: github-pages
          path: ${{ runner.temp }}
      - run: mkdir docs/.vitepress/dist && tar -xf "$RUNNER_TEMP/artifact.tar" -C docs/.vitepress/dist
      - name: Deploy
        run: |
          read -ra hosts <<<"$DOCS_HOSTS"
          npm run deploy --prefix docs -- "${hosts[@]}"
        env:
          DOCS_HOSTS: ${{ vars.DOCS_HOSTS }}
          CIRUELA_CLUSTER: ${{ vars.CIRUELA_CLUSTER }}
          CIRUELA_KEY: ${{ secrets.CIRUELA_KEY }}
  pages:
    if: github.event_name == 'push' && vars.DOCS_HOSTS == '' && github.event.repository.has_pages
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      id-token: write
      pages: write
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - id: pages
        uses: actions/deploy-pages@v4
