directory: /srv/ciruela/app
append-only: false
num-levels: 1
