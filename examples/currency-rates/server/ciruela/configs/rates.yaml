directory: /srv/ciruela/rates
append-only: false
num-levels: 1
