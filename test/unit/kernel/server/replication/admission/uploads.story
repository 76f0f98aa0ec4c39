// Admission of uploads: when the server accepts or rejects one, and what it logs.

# logs the key, client, path and image of an accepted upload
start; keys 1; watch log:upload_accepted=[client key key_comment]
upload a A@0; done put_promise
----
  log upload_accepted /site/a A client=10.9.9.9:40000 key=1111111111111111111111111111111111111111111111111111111111111111 key_comment=user1@laptop

# logs the key and client of a rejected upload whose signature is valid
start; keys 1; watch log:upload_refused=[client key key_comment]
upload a A@0; fail put_promise no_space
----
  log upload_refused /site/a A no_space client=10.9.9.9:40000 key=1111111111111111111111111111111111111111111111111111111111111111 key_comment=user1@laptop

# logs the client but no key when the signature matches no key
start; keys; watch log:upload_refused=[client key]
upload a A@0
----
  log upload_refused /site/a A signature_mismatch client=10.9.9.9:40000 (no key)

# rejects a queued upload when its key is removed
start; upload a A@0; upload a B@1; keys 2; watch answer
done put_promise
----
  to c1: accepted /site/a A
  to c1: refused /site/a B signature_mismatch

# logs a failed upload record as a rejection, and as a disk failure only if the disk is at fault
start; upload a A@0; upload b B@0; watch log
fail put_promise already_exists
----
  log upload_refused /site/a A already_exists
fail put_promise no_space
----
  log disk_failed
  log upload_refused /site/b B no_space

# lets a peer's image replace a tree that has no state file, except in an append-only directory
define offered: start $*; watch put_promise=mode; lists n1 a=A@0; done verify
offered; offered appendOnly=true
----
  disk put_promise /site/a A@0 mode=replace
  disk put_promise /site/a A@0 mode=append

# cancels a download, on disk too, when the committed image is signed again with a later time
has a A@0; start; upload a B@1; done put_promise; watch put_state=supersedes answer
upload a A@2; done put_state; page /downloading/
----
  disk put_state /site/a A@2{first=@0 author=@0} supersedes=stage-B
  to c1: accepted /site/a A
  /downloading/ {}

# downloads an uploaded image again, and sends no receipt yet, when it is missing from the disk
has a A@0 missing=true; start; done put_promise; upload a B@1; done put_promise; watch receipts
upload a A@2; done put_promise; page /downloading/ /site/a.image_id
----
  to c1: AbortedImage /site/a B taken_back
  /downloading/ /site/a.image_id=A

# starts a new download when the one that an upload was about to join has ended
define again: watch answer receipts put_promise; done put_promise; done put_promise; page /status/ downloads
has a A@0 missing=true; start; upload a A@1; fail put_promise no_space
watch answer receipts put_promise; done put_promise put_state put_promise; page /status/ downloads
----
  disk put_promise /site/a A@1{first=@0 author=@0}
  to c1: accepted /site/a A
  /status/ downloads=1
start; upload a A@0; done put_promise load_index; upload a A@1; fail prepare_stage index_conflict; again
----
  disk put_promise /site/a A@1
  to c1: accepted /site/a A
  /status/ downloads=1

# does not resume a pending upload that is older than the committed image
has a A@2 promised=B@1; start; page /downloading/; open
----
  /downloading/ {}
  open: abort /site/a

# resumes only the newer download when recovery finds two pending uploads for one path
has a null promised=A@1; has a null promised=B@2; start; open; page /downloading/ /site/a.image_id
----
  open: load_index B
  /downloading/ /site/a.image_id=B

# defers an upload that arrives during a commit until the commit has finished
has a A@0; start; upload a B@1; done put_promise load_index prepare_stage; watch answer put_promise put_state
upload a A@2; open
----
  open: commit /site/a B
done commit
----
  disk put_promise /site/a A@2

# decides an upload after a failed commit only when the recovery has reported which image is live
define failed: has a A@0; start; upload a B@1; done put_promise load_index prepare_stage; fail commit
define waiting: failed; watch put_promise put_state answer; upload a A@2; wait 1s
waiting
----
  nothing
done recover_path
----
  disk put_promise /site/a A@2
waiting; done recover_path kind=unswitched
----
  disk put_state /site/a A@2{first=@0 author=@0}
waiting; fail recover_path
----
  to c1: refused /site/a A io

# does not confirm the previous image after a failed commit until the recovery has found it in place
define confirm: send c1 GetIndexAt; done read_index bytes=1
has a A@0; start; upload a B@1; done put_promise load_index prepare_stage; fail commit; watch GetIndexAt=isOwing
confirm; wait 1s; confirm; done recover_path kind=unswitched; confirm
----
  to c1: answer GetIndexAt isOwing=true (2 times)
  to c1: answer GetIndexAt (no isOwing)

# aborts a commit that can never succeed, and sends the reason to the client
define fails: has a A@0; start; upload a B@1; done put_promise load_index prepare_stage; watch receipts; fail commit $*; open
fails exchange_unsupported; fails already_exists
----
  to c1: AbortedImage /site/a B exchange_unsupported
  open: abort /site/a
  to c1: AbortedImage /site/a B already_exists
  open: abort /site/a

# immediately gossips a new digest when a committed image gets another signature
has a A@0; start; gossip n1; gossip n1 ConfigSync; page /base-dirs/ /site.hash; watch Reconcile=digest
upload a A@0; done put_state; skip 250ms
----
  /base-dirs/ /site.hash=cb27bcb037ad094f7294d6c777452de02b5c73ce60276fb4377df1f714920600
  to n1: Reconcile /site digest=ec06cd82fe965eece8c8e7140deb1b6f197897c6768a55be196c3ee1f843306d
