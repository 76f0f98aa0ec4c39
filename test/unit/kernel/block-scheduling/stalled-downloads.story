// A download counts as stalled as soon as no connected peer or client has its missing blocks.
define half: upload a A@0; done put_promise load_index blocks=3; done prepare_stage missing=all; watch log:download_stalled
define stalled: page /downloading/ /site/a.stalled
define server: start peers=1; gossip n1 ConfigSync; always dial: done dial
define peer: server; half; close c1

# marks a download as stalled from when its only client disconnects until a source connects
start peers=0; half; wait 3s; stalled
----
  /downloading/ /site/a.stalled=false
close c1; wait 3s; stalled
----
  after 1s: log download_stalled /site/a
  /downloading/ /site/a.stalled=true
upload a A@0 by=c2; wait 1s; stalled
----
  /downloading/ /site/a.stalled=false

# counts a peer that has the image as a source only while it is connected
peer; gossip n1 complete={/site/a=A}; every 1s: gossip n1 complete={/site/a=A}
wait 3s; stalled
----
  /downloading/ /site/a.stalled=false
always dial: fail dial
close "n1"; wait 3s; stalled
----
  after 1s: log download_stalled /site/a
  /downloading/ /site/a.stalled=true

# marks a download as stalled when its only peer is missing the same blocks
peer; every 1s: gossip n1 inProgress={/site/a={image=A mask=32768 source=false stalled=false}}
wait 3s; stalled
----
  after 1s: log download_stalled /site/a
  /downloading/ /site/a.stalled=true
