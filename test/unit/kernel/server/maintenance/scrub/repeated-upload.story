// When a client uploads an image that is already committed, the server verifies its own copy before it sends a receipt.
define two: has a A@-1; has b B@-2; start peers=1 scrubBlocks=4 $*
define again: upload a A@0; done put_state
define damaged: two wasClean=false; wait 1s; done scrub_shape wrong="/file differs"; fail put_promise no_space
define repairs: done put_promise load_index prepare_stage

# repairs a damaged image from a repeated upload, and sends the receipt after the repair
damaged; watch answer receipts put_promise GetBlock problems; again
done put_promise load_index prepare_stage missing=all; done GetBlock write_block
----
  problem: damage of /site/a
  disk put_promise /site/a A@0{first=@-1}
  to c1: accepted /site/a A
  to c1: GetBlock
done commit
----
  to c1: ReceivedImage /site/a A
  problem over: damage of /site/a

# notifies the client when the upload record for the repair cannot be written
damaged; again; watch receipts; fail put_promise no_space
----
  to c1: AbortedImage /site/a A no_space

# sends the receipt once the file names and all blocks are verified, with no further disk requests
two; watch receipts scrub_blocks=pieces; again; done scrub_shape blocks=6; done scrub_blocks
----
  disk scrub_blocks /site/a pieces=[{file=/file offset=0 length=131072}]
  disk scrub_blocks /site/a pieces=[{file=/file offset=131072 length=65536}]
done scrub_blocks; open; watch scrub_shape; wait 1min
----
  to c1: ReceivedImage /site/a A
  open: nothing

# downloads an image with modified contents again before sending the receipt
two; again; watch receipts log:image_damaged problems; done scrub_shape scrub_blocks wrong="/file differs"; repairs
----
  log image_damaged /site/a A
  problem: damage of /site/a
done commit
----
  to c1: ReceivedImage /site/a A
  problem over: damage of /site/a

# downloads an image that was deleted from the disk again before sending the receipt
two; again; watch receipts log:image_damaged problems=what; done scrub_shape wrong="missing: a"; repairs
----
  log image_damaged /site/a A
  problem: damage of /site/a: the stored version is damaged, missing: a: the server downloads it again as soon as a peer has it; unless you have restored a backup, look for a program that writes there, or check the disk
done commit
----
  to c1: ReceivedImage /site/a A
  problem over: damage of /site/a

# checks only the file names of a large image before the receipt, and scrubs its blocks at most once an hour
two; again; watch receipts scrub_shape scrub_blocks; done scrub_shape blocks=2049
wait 2s; done scrub_shape blocks=1; wait 1s; done scrub_blocks
----
  to c1: ReceivedImage /site/a A
  after 1s: disk scrub_shape /site/a A
  after 1s: disk scrub_blocks /site/a
again; done scrub_shape blocks=2049; wait 1min
----
  disk scrub_shape /site/a A
  to c1: ReceivedImage /site/a A

# aborts the upload when a disk error prevents verifying the stored image
two; again; watch receipts; fail scrub_shape missing "open_directory: group"
----
  to c1: AbortedImage /site/a A missing

# notifies the client when its image is superseded during verification
two; again; put a C@1; watch receipts; done scrub_shape
----
  to c1: AbortedImage /site/a A superseded_by_newer

# does not abort an upload whose image is replaced during verification but is being restored
two; again; put a C@1; upload a A@2; done put_promise; watch receipts; done scrub_shape
----
  nothing
done load_index prepare_stage commit
----
  to c1: AbortedImage /site/a C taken_back
  to c1: ReceivedImage /site/a A

# notifies the client when the directory is removed from the configuration during verification
two; again; config; watch receipts; done scrub_shape
----
  to c1: AbortedImage /site/a A no_config

# remembers that an image is missing even while a newer one is downloading, since that download may fail
has a A@-1; start peers=1 scrubAfterMs=10s; again; upload a C@1; watch log:image_damaged scrub_shape put_promise
done scrub_shape wrong="missing: a"; fail put_promise no_space; wait 1min
----
  log image_damaged /site/a A
  after 1s: disk put_promise /site/a A@0{first=@-1}

# runs one verification at a time however often a signature is sent
two; watch scrub_shape scrub_blocks; again; upload b B@0; done put_state
repeat 2: upload a A@0 signature=1; upload b B@0 signature=2
----
  disk scrub_shape /site/a A
repeat 2: done scrub_shape scrub_blocks
open
----
  disk scrub_blocks /site/a
  disk scrub_shape /site/b B
  disk scrub_blocks /site/b
  open: nothing

# does not confirm an image while verifying or repairing it
define confirm: send c1 GetIndexAt; done read_index bytes=1
two; again; watch GetIndexAt=isOwing; confirm
----
  to c1: answer GetIndexAt isOwing=true
done scrub_shape wrong="missing: a"; confirm
----
  to c1: answer GetIndexAt isOwing=true
repairs; done commit; confirm
----
  to c1: answer GetIndexAt (no isOwing)
