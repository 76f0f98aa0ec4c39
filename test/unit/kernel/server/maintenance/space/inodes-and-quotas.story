// Inodes are reserved like bytes, whereas a quota shows only when a write fails. The reserve is 10 inodes.
define free: space inodes={total=320 free=$* countsLinks=false}
define prepare: done load_index blocks=1; done prepare_stage missing=all $*
define retry: wait 2s; free $*; wait 250ms; prepare newInodes=100
define versions: page /history/site/a versions.image
define deleting: always delete_old: done delete_old
define retained: start keepVersions=3 oldTreeGraceMs=1s; deleting; put a A@10; put a B@20; put a C@30; skip 5s
define uploading: retained; free $*; upload b D@40; done put_promise; watch receipts abort log:version_evicted
define quota: prepare newInodes=1; done GetBlock; fail write_block no_space; wait 20s until=load_index

# refuses a version with more files than the disk has inodes, deletes its stage and evicts nothing
uploading 300; watch receipts abort problems=what; prepare newInodes=1000; versions
----
  disk abort /site/b
  to c1: AbortedImage /site/b D no_space
  problem: download /site/b: the version needs 1000 inodes, but only 290 are free above the reserve (no_space): free up inodes, and deploy again unless another server is serving the version
  /history/site/a versions.image=[C B A]

# keeps the retained versions when they hold too few inodes
uploading 100; prepare newInodes=100; done count_reclaimable bytes=1MiB inodes=9; retry 100
----
  disk abort /site/b
  to c1: AbortedImage /site/b D no_space

# evicts retained versions when they hold enough inodes
uploading 100; prepare newInodes=100; done count_reclaimable inodes=10; retry 100; retry 110; count GetBlock
----
  log version_evicted /site/a A
  GetBlock: 1 so far

# accepts any number of files when the file system reports no inode count
uploading 300; space; prepare newInodes=1000; count GetBlock
----
  GetBlock: 1 so far

# needs no inodes for hard links
uploading 300; prepare newInodes=1 newLinks=1000; count GetBlock
----
  GetBlock: 1 so far

# counts hard links on a file system where they take inodes
uploading 300; space inodes={total=320 free=300 countsLinks=true}; prepare newInodes=1 newLinks=1000
----
  disk abort /site/b
  to c1: AbortedImage /site/b D no_space

# does not reserve the same inodes for two downloads
uploading 300; prepare newInodes=200; upload c E@41; done put_promise; prepare newInodes=200; count GetBlock
----
  GetBlock: 1 so far

# evicts retained versions when inodes are below the reserve
retained; watch log:version_evicted; free 9
----
  log version_evicted /site/a A

# evicts nothing when a stage that does not fit has taken the last inodes
uploading 11; done load_index blocks=1; free 0; done prepare_stage missing=all newInodes=1000; free 0; free 0
----
  disk abort /site/b
  to c1: AbortedImage /site/b D no_space
done abort; free 11; free 9
----
  log version_evicted /site/a A

# aborts a version that keeps exceeding a quota, deletes its stage and evicts nothing
uploading 300; quota; done count_reclaimable; repeat 4: quota
prepare newInodes=1; done GetBlock; fail write_block no_space; versions
----
  disk abort /site/b
  to c1: AbortedImage /site/b D no_space
  /history/site/a versions.image=[C B A]

# evicts retained versions under a quota when they cover the rest of the stage
uploading 300; quota; done count_reclaimable bytes=1MiB inodes=1; quota
----
  log version_evicted /site/a A
