directory: /srv/ciruela/debian
append-only: false
num-levels: 1
