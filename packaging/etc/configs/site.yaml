# The base directory /site. You deploy to the paths under it, such as /site/current. Use the same file on every server.
directory: /srv/ciruela/site
append-only: false
num-levels: 1
upload-keys: []
