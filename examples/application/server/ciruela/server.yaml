directories:
  app:
    versions-directory: /srv/ciruela/app-versions
    keep-versions: 5
    hook-directory: /etc/ciruela/empty
    check: [node, --check, "{}/server.mjs"]
