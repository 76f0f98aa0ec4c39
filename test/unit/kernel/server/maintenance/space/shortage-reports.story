// The thresholds and messages of a disk that is short of space.

# names the resource that is below its reserve
start; watch problems=what; space totalBytes=64MiB freeBytes=2MiB; space inodes={total=1000000 free=4096}
----
  nothing
space totalBytes=64MiB freeBytes=2097151; space root=null inodes={total=1000000 free=4095}
----
  problem: space in /srv/site: less than 2 MiB of disk space is free, so deployments are rejected unless they free space: free up disk space
  problem over: space in /srv/site
  problem: space in the database: fewer than 4096 inodes are free, so deployments are rejected unless they free space: free up inodes

# evicts only the versions on the full disk, or any for the database
start other site keepVersions=1 oldTreeGraceMs=1s; put /other/x A@0; put /other/x B@10; wait 3s; watch log:version_evicted; space freeBytes=1
----
  nothing
space root=null freeBytes=1
----
  log version_evicted /other/x A

# scrubs only the directory whose root was replaced
has /other/x A@0; has a B@0; start other site; space identity="1:1"; space; watch scrub_shape; space identity="1:1"; wait 2s
----
  nothing
space identity="1:2"; wait 1s; done scrub_shape blocks=0; wait 2s
----
  after 1s: disk scrub_shape /site/a B
