// Tests the admission of peers' offers while their base directory is at its limit of concurrent downloads.
define full: start; repeat 3: upload v% I%@0; done put_promise

# queues an offer for another path while the download limit is reached
full; watch verify; lists n1 more=Z@1; page /metrics ciruela_paths_behind.samples.value
----
  /metrics ciruela_paths_behind.samples.value=[4]

# lets a newer version take the slot of a running download of the same path
full; lists n1 v1=Z@1; done verify put_promise; page /downloading/ keys /site/v1.image_id
----
  /downloading/ keys=[/site/v1 /site/v2 /site/v3] /site/v1.image_id=Z

# does not count downloads without progress towards the limit
full; watch verify
repeat 3: fail load_index index_missing
lists n1 more=Z@1; wait 1min until=verify; done verify put_promise; page /status/ downloads
----
  after 10s: verify
  /status/ downloads=4

# admits offers one at a time in a base directory with many stuck downloads, without slowing other directories
define stuck: start more site peers=1; repeat 130: upload $*/v% I%@0; done put_promise; fail load_index index_missing
define offered: skip 5s; watch verify; lists n1 w=W@1 x=X@1 y=Y@1 z=Z@1; skip 5s
define next: done verify put_promise load_index prepare_stage commit
stuck /site; offered; next
----
  after 5s: verify
  verify
stuck /more; offered; next
----
  verify
  after 5s: verify (2 times)
  verify

# counts downloads that are waiting for index memory towards the limit
start downloadsPerBaseMax=2 downloadIndexBytesMax=1
always verify: done verify put_promise load_index blocks=200
lists n1 a=A@0 b=B@0 c=C@0 d=D@0 e=E@0 f=F@0 g=G@0 h=H@0; page /status/ downloads
----
  /status/ downloads=2
