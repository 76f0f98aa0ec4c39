directories:
  rootfs:
    versions-directory: /srv/ciruela/rootfs-versions
    keep-versions: 5
    check: [test, -x, "{}/start"]
