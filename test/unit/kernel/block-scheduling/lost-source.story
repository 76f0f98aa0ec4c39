// A download whose client has disconnected, and which no peer can complete, soon stops blocking newer uploads to its
// path.
define half: done put_promise load_index blocks=2; done prepare_stage missing=[1]; watch answer
define appending: start appendOnly=true; upload a A@0 append=true; half
define another: upload a B@1 append=true by=c2

# lets a new append replace an incomplete one whose client was killed
appending; close c1; another; watch answer put_promise; wait 11s step=250ms // The first client may still reconnect.
done put_promise; page /downloading/ /site/a.image_id
----
  after 10250ms: disk put_promise /site/a B@1
  to c2: accepted /site/a B
  /downloading/ /site/a.image_id=B

# rejects a second append while the first client is connected or reconnects in time
appending; another
----
  to c2: refused /site/a B already_uploading_different_version
close c1; wait 1s; another; send c3 PublishImage image=A; wait 2s step=250ms; page /downloading/ /site/a.image_id
----
  after 1s: to c2: refused /site/a B already_uploading_different_version
  /downloading/ /site/a.image_id=A

# rejects a second append while a peer has the complete first image or is connected to its client
define fed: appending; close c1; gossip n1 $*; wait 20s; another
define unfed: gossip n1; wait 30s; another; done put_promise
fed complete={/site/a=A}; unfed
----
  to c2: refused /site/a B already_uploading_different_version
  to c2: accepted /site/a B
fed inProgress={/site/a={image=A mask=0 source=true stalled=false}}; unfed
----
  to c2: refused /site/a B already_uploading_different_version
  to c2: accepted /site/a B

# rejects a conditional replace while a newer version is downloading, and accepts it once that download has no source
has a C@-1; start votes=false; upload a A@0; half; upload a B@1 oldImage=C by=c2
----
  to c2: refused /site/a B replace_doesnt_match_index
close c1; wait 11s; upload a B@1 oldImage=Z by=c2; upload a B@1 oldImage=C by=c2; done put_promise
----
  to c2: refused /site/a B replace_doesnt_match_index
  to c2: accepted /site/a B

# requests blocks from a client that only announced the image, but not until the uploader disconnects
start; repeat 16: send c1% PublishImage image=A
upload a A@0; done put_promise load_index blocks=2; watch GetBlock; done prepare_stage missing=all
----
  to c1: GetBlock (2 times)
close c1; skip 2s; skip 2s
----
  to c11: GetBlock
