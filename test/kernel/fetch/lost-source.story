// An upload whose client has gone, and of which no server has all: a newer one takes its place, and soon.
define half: done put_promise load_index blocks=2; done prepare_stage missing=[1]; watch answer
define appending: start appendOnly=true; upload a A@0 append=true; half
define another: upload a B@1 append=true by=c2

# an append takes the place of one whose client was killed half way
appending; close c1; another; watch answer put_promise; wait 11s step=250ms // the client may come back
done put_promise; page /downloading/ /site/a.image_id
----
  after 10250ms: disk put_promise /site/a B@1
  to c2: accepted /site/a B
  /downloading/ /site/a.image_id=B

# while its client is there, or comes back in time, another append is refused
appending; another
----
  to c2: refused /site/a B already_uploading_different_version
close c1; wait 1s; another; send c3 PublishImage image=A; wait 2s step=250ms; page /downloading/ /site/a.image_id
----
  after 1s: to c2: refused /site/a B already_uploading_different_version
  /downloading/ /site/a.image_id=A

# as long as another server has all of the image, or its client, it is waited for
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

# a change on top of the present image is refused while a newer one arrives, and taken when that has lost its source
has a C@-1; start; upload a A@0; half; upload a B@1 oldImage=C by=c2
----
  to c2: refused /site/a B replace_doesnt_match_index
close c1; wait 11s; upload a B@1 oldImage=Z by=c2; upload a B@1 oldImage=C by=c2; done put_promise
----
  to c2: refused /site/a B replace_doesnt_match_index
  to c2: accepted /site/a B

# a client that has only announced an image is not asked while its uploader is there, but when that has gone
start; repeat 16: send c1% PublishImage image=A
upload a A@0; done put_promise load_index blocks=2; watch GetBlock; done prepare_stage missing=all
----
  to c1: GetBlock (2 times)
close c1; skip 2s; skip 2s
----
  to c11: GetBlock
