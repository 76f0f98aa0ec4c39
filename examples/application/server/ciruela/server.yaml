directories:
  app:
    versions-directory: /srv/ciruela/app-versions
    keep-versions: 5
    check: [node, --check, "{}/server.mjs"]
