// When a server fetches a peer's listing again although the peer's digest has not changed.

# refetches a listing with an unverifiable signature when a new key is added
start; watch GetBaseDir put_promise; lists n1 a=A@0; fail verify; lists n1 a=A@0
----
  to n1: GetBaseDir /site
keys 1 2; lists n1 a=A@0; done verify
----
  to n1: GetBaseDir /site
  disk put_promise /site/a A@0

# refetches a listing when append-only is disabled, even while another offer from it is being admitted
has a A@0; start appendOnly=true; lists n1 a=B@1 b=C@0; config site; done verify put_promise
watch GetBaseDir verify; lists n1 a=B@1 b=C@0
----
  to n1: GetBaseDir /site
  verify

# reports a conflict between two images for as long as a peer lists the other one
has a A@0; start appendOnly=true
every 1min: lists n1 a=B@1
wait 70min step=1min; page /status/ conflicts
every 1min: lists n1 a=A@0
wait 70min step=1min; page /status/ conflicts
----
  /status/ conflicts={/site/a={ours=A theirs=B}}
  /status/ conflicts={}

# fetches a listing with a future-dated signature once, and again when the signature becomes valid
start futureSkewMs=1min; watch GetBaseDir verify; lists n1 a=A@100s
every 1s: lists n1 a=A@100s
wait 40s
----
  to n1: GetBaseDir /site
  after 40s: to n1: GetBaseDir /site
  after 40s: verify

# accepts a future-dated signature immediately when the clock is stepped forward
start futureSkewMs=1min; lists n1 a=A@100s; wait 1s; watch GetBaseDir verify
clock 40s; lists n1 a=A@100s
----
  to n1: GetBaseDir /site
  verify

# sends its digest to a peer that is missing an image, but not to one that only has a future-dated version
define ahead: start futureSkewMs=1min; lists n1 a=A@100s; skip 2s; watch Reconcile; lists n1 a=A@100s
ahead
----
  nothing
has b B@0; ahead
----
  to n1: Reconcile /site
