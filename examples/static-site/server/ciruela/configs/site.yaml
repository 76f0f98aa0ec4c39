directory: /srv/ciruela/site
append-only: false
num-levels: 1
