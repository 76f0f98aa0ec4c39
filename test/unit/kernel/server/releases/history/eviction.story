// Retained versions are evicted for an upload only if that can make it fit. The reserve is 2 MiB, and the upload needs 8 MiB.
define free: space totalBytes=64MiB freeBytes=$*
define prepare: done load_index blocks=256; done prepare_stage missing=all
define retry: wait 2s; free $*; wait 250ms; prepare
define versions: page /history/site/a versions.image
define deleting: always delete_old: done delete_old
define retained: start keepVersions=3 oldTreeGraceMs=1s; deleting; put a A@10; put a B@20; put a C@30; skip 5s
define short: retained; free 9MiB; upload a D@40; done put_promise; watch receipts log:version_evicted GetBlock; prepare

# keeps all retained versions when evicting them would not free enough
short; done count_reclaimable bytes=0.9MiB; retry 9MiB; versions
----
  to c1: AbortedImage /site/a D no_space
  /history/site/a versions.image=[C B A]

# evicts only as many versions as the upload needs, and logs each
short; done count_reclaimable bytes=1MiB; retry 9MiB; retry 10MiB; versions
----
  log version_evicted /site/a A
  to c1: GetBlock (16 times)
  /history/site/a versions.image=[C B]

# evicts all versions when the older half is not enough
short; done count_reclaimable bytes=1MiB; retry 9MiB; retry 9.5MiB; retry 10MiB; versions
----
  log version_evicted /site/a A
  log version_evicted /site/a B
  to c1: GetBlock (16 times)
  /history/site/a versions.image=[C]

# neither evicts nor refuses while the estimate is in flight
short; retry 9MiB; retry 9MiB; versions; count count_reclaimable
----
  /history/site/a versions.image=[C B A]
  count_reclaimable: 1 so far

# evicts without an estimate when the estimate fails
short; fail count_reclaimable io; retry 9MiB; versions
----
  log version_evicted /site/a A
  /history/site/a versions.image=[C B]

# estimates again when another version is retained in the meantime
short; watch log:version_evicted; put b X@41; put b Y@42; done count_reclaimable bytes=0; wait 3s; free 9MiB; prepare; count count_reclaimable
----
  count_reclaimable: 2 so far

# logs evictions when the reserve is in use, and needs no estimate
retained; watch log:version_evicted count_reclaimable; free 1MiB
----
  log version_evicted /site/a A
