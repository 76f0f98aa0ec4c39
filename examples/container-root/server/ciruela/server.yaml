directories:
  rootfs:
    versions-directory: /srv/ciruela/rootfs-versions
    keep-versions: 5
    hook-directory: /etc/ciruela/empty
    check: [test, -x, "{}/start"]
