// What a server makes of an upload, and what its log says of it.

# an accepted upload names its key, its client, the path and the image
start; keys 1; watch log:upload_accepted=[client key key_comment]
upload a A@0; done put_promise
----
  log upload_accepted /site/a A client=10.9.9.9:40000 key=1111111111111111111111111111111111111111111111111111111111111111 key_comment=user1@laptop

# a refused upload does so as well, when its signature holds
start; keys 1; watch log:upload_refused=[client key key_comment]
upload a A@0; fail put_promise no_space
----
  log upload_refused /site/a A no_space client=10.9.9.9:40000 key=1111111111111111111111111111111111111111111111111111111111111111 key_comment=user1@laptop

# of a signature that holds under no key the client is known, and no key
start; keys; watch log:upload_refused=[client key]
upload a A@0
----
  log upload_refused /site/a A signature_mismatch client=10.9.9.9:40000 (no key)

# an upload that waits for its turn while its key is taken out is refused
start; upload a A@0; upload a B@1; keys 2; watch answer
done put_promise
----
  to c1: accepted /site/a A
  to c1: refused /site/a B signature_mismatch

# a promise that the disk refuses is logged as a refusal, and as a failure only if the disk is at fault
start; upload a A@0; upload b B@0; watch log
fail put_promise already_exists
----
  log upload_refused /site/a A already_exists
fail put_promise no_space
----
  log disk_failed
  log upload_refused /site/b B no_space

# an image of a peer replaces a tree whose state is lost, but not in an append-only directory
define offered: start $*; watch put_promise=mode; lists n1 a=A@0; done verify
offered; offered appendOnly=true
----
  disk put_promise /site/a A@0 mode=replace
  disk put_promise /site/a A@0 mode=append

# a download that loses to the committed image is promised no more, on disk either
has a A@0; start; upload a B@1; done put_promise; watch put_state=supersedes answer
upload a A@2; done put_state; page /downloading/
----
  disk put_state /site/a A@2{first=@0} supersedes=stage-B
  to c1: accepted /site/a A
  /downloading/ {}

# an upload of an image that the disk has lost fetches it, and no client hears that it is here
has a A@0 missing=true; start; done put_promise; upload a B@1; done put_promise; watch receipts
upload a A@2; done put_promise; page /downloading/ /site/a.image_id
----
  to c1: AbortedImage /site/a B taken_back
  /downloading/ /site/a.image_id=A

# an upload that was to join a download which ends meanwhile begins one of its own
define again: watch answer receipts put_promise; done put_promise; done put_promise; page /status/ downloads
has a A@0 missing=true; start; upload a A@1; fail put_promise no_space; again
----
  disk put_promise /site/a A@1
  to c1: accepted /site/a A
  /status/ downloads=1
start; upload a A@0; done put_promise load_index; upload a A@1; fail prepare_stage index_conflict; again
----
  disk put_promise /site/a A@1
  to c1: accepted /site/a A
  /status/ downloads=1

# a promise that is older than the committed image is not taken up again
has a A@2 promised=B@1; start; page /downloading/; open
----
  /downloading/ {}
  open: abort /site/a

# a path that a start has found twice has one download, which takes no answers of another
has a null promised=A@1; has a null promised=B@2; start; open; page /downloading/ /site/a.image_id
----
  open: load_index B
  /downloading/ /site/a.image_id=B

# an upload that comes during a commit is judged when the commit has ended
has a A@0; start; upload a B@1; done put_promise load_index prepare_stage; watch answer put_promise put_state
upload a A@2; open
----
  open: commit /site/a B
done commit
----
  disk put_promise /site/a A@2

# after a commit that failed, the image before is not taken to be at its path
has a A@0; start; upload a B@1; done put_promise load_index prepare_stage; fail commit
upload a A@2; open
----
  open: put_promise /site/a A@2{first=@0}

# a commit that can never succeed is given up, and the client is told why
define fails: has a A@0; start; upload a B@1; done put_promise load_index prepare_stage; watch receipts; fail commit $*; open
fails exchange_unsupported; fails already_exists
----
  to c1: AbortedImage /site/a B exchange_unsupported
  open: abort /site/a
  to c1: AbortedImage /site/a B already_exists
  open: abort /site/a

# a new signature of an image that is here is told to peers at once
has a A@0; start; gossip n1; gossip n1 ConfigSync; page /base-dirs/ /site.hash; watch Reconcile=digest
upload a A@0; done put_state; skip 250ms
----
  /base-dirs/ /site.hash=cb27bcb037ad094f7294d6c777452de02b5c73ce60276fb4377df1f714920600
  to n1: Reconcile /site digest=ec06cd82fe965eece8c8e7140deb1b6f197897c6768a55be196c3ee1f843306d
