directory: /srv/ciruela/search
append-only: false
num-levels: 1
