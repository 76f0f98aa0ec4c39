// When a listing of a peer is asked for again.

# a listing with a version that no key had signed is asked for again when a key comes
start; watch GetBaseDir put_promise; lists n1 a=A@0; fail verify; lists n1 a=A@0
----
  to n1: GetBaseDir /site
keys 1 2; lists n1 a=A@0; done verify
----
  to n1: GetBaseDir /site
  disk put_promise /site/a A@0

# an image that an append-only directory kept out is taken when it is none any more, also while another offer is taken
has a A@0; start appendOnly=true; lists n1 a=B@1 b=C@0; config site; done verify put_promise
watch GetBaseDir verify; lists n1 a=B@1 b=C@0
----
  to n1: GetBaseDir /site
  verify

# a conflict of two images is told as long as a peer has the other one
has a A@0; start appendOnly=true
every 1min: lists n1 a=B@1
wait 70min step=1min; page /status/ conflicts
every 1min: lists n1 a=A@0
wait 70min step=1min; page /status/ conflicts
----
  /status/ conflicts={/site/a={ours=A theirs=B}}
  /status/ conflicts={}

# a listing with a signature for later is asked for once, and again when its time has come
start futureSkewMs=1min; watch GetBaseDir verify; lists n1 a=A@100s
every 1s: lists n1 a=A@100s
wait 40s
----
  to n1: GetBaseDir /site
  after 40s: to n1: GetBaseDir /site
  after 40s: verify

# a clock that is set to the time of that signature is believed at once
start futureSkewMs=1min; lists n1 a=A@100s; wait 1s; watch GetBaseDir verify
clock 40s; lists n1 a=A@100s
----
  to n1: GetBaseDir /site
  verify

# a peer that is only ahead is not told that it is behind; one that also lacks an image is
define ahead: start futureSkewMs=1min; lists n1 a=A@100s; skip 2s; watch Reconcile; lists n1 a=A@100s
ahead
----
  nothing
has b B@0; ahead
----
  to n1: Reconcile /site
