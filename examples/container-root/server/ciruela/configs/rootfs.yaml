directory: /srv/ciruela/rootfs
append-only: false
num-levels: 1
