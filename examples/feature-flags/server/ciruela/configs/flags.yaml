directory: /srv/ciruela/flags
append-only: false
num-levels: 1
