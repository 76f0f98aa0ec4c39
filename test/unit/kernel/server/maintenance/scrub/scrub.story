// Scrubbing: when stored images are compared with their indexes, and how damage is reported and repaired.
define server: start peers=1 scrubAfterMs=2min scrubBlocks=4 $*
define two: has a A@-1; has b B@-2; server
define next: wait 3min until=scrub_shape
define read: done scrub_shape; wait 1s; done scrub_blocks $*
define bad: done scrub_shape blocks=0 wrong="/file differs"
define damaged: two; next; read wrong="/file differs"; fail put_promise no_space
define problems: page /status/ problems.about
define cleaned: config site autoClean=true keepMin=0 keepMax=0 keepRecentMs=0; wait 1min until=remove; done remove

# scrubs images in sequence, a limited number of blocks at a time, then waits a week
two; watch scrub_shape scrub_blocks=pieces problems; wait 122s
done scrub_shape blocks=6; repeat 2: wait 1s; done scrub_blocks
wait 1s; done scrub_shape blocks=0; wait 1min; skip 604734s
----
  after 2min: disk scrub_shape /site/a A
  after 1s: disk scrub_blocks /site/a pieces=[{file=/file offset=0 length=131072}]
  after 1s: disk scrub_blocks /site/a pieces=[{file=/file offset=131072 length=65536}]
  after 1s: disk scrub_shape /site/b B
wait 2s
----
  after 1s: disk scrub_shape /site/a A

# immediately scrubs trees that were swapped since their commit, newest first, and the others on schedule
has a A@-1; has c C@-3 isOther=true; has b B@-2 isOther=true; server; watch scrub_shape problems
always scrub_shape: done scrub_shape blocks=0
wait 1min
----
  after 1s: disk scrub_shape /site/b B
  after 1s: disk scrub_shape /site/c C

# downloads a damaged image again with its original signature, and reports it until it is repaired
two; next; watch log:image_damaged=[what detail] put_promise=mode problems=what scrub_shape; read wrong="/file differs"
----
  log image_damaged /site/a A what="/file differs" detail=""
  disk put_promise /site/a A@-1 mode=replace
  problem: damage of /site/a: the stored version is damaged, /file differs: the server downloads it again as soon as a peer has it; unless you have restored a backup, look for a program that writes there, or check the disk
done put_promise; wait 1s; done load_index prepare_stage // Scrubbing skips the image under repair and continues.
----
  after 1s: disk scrub_shape /site/b B
done commit
----
  problem over: damage of /site/a

# reports and logs a missing index once, and fetches it again from a peer
has a A@-1; server; next; watch log:image_damaged=[what detail] problems=what scrub_shape dial
fail scrub_shape index_missing "set aside"; fail put_promise no_space
----
  log image_damaged /site/a A what="its index is missing" detail="set aside"
  problem: damage of /site/a: the stored version is damaged, its index is missing: the server downloads it again as soon as a peer has it; unless you have restored a backup, look for a program that writes there, or check the disk
next; fail scrub_shape index_missing; done put_promise; fail load_index index_missing; wait 1s
----
  after 1min: disk scrub_shape /site/a A
  dial n1

# scrubs a damaged image again later when the upload record for its repair cannot be written
damaged; page /status/ downloads; watch scrub_shape problems
repeat 3: next; read // The damaged image's sibling is scrubbed once more.
----
  /status/ downloads=0
  problem: damage of /site/a
  after 1s: disk scrub_shape /site/b B (2 times)
  after 56s: disk scrub_shape /site/a A
  problem over: damage of /site/a

# ignores a scrub result when a newer upload arrived during the scrub
two; next; upload a C@0; done put_promise; watch disk log problems; bad
----
  nothing

# reports an unreadable image, and retries the scrub until it succeeds
two; next; watch log:disk_failed=[what code detail] problems=what scrub_shape put_promise
fail scrub_shape not_permitted "open: EACCES"; repeat 2: next; read
----
  log disk_failed /site/a what=scrub code=not_permitted detail="open: EACCES"
  problem: damage of /site/a: cannot read the stored version: permission denied (not_permitted: open: EACCES); give the server's user read and write access; the server retries later
  after 1s: disk scrub_shape /site/b B
  after 118s: disk scrub_shape /site/a A
  problem over: damage of /site/a

# does not repair images when their directory is merely unmounted
two; next; watch problems=what disk; fail scrub_shape missing "open_directory: group"
----
  problem: damage of /site/a: cannot read the stored version: the file or directory does not exist (missing: open_directory: group); restore it, or mount its file system; the server retries later

# scrubs the siblings of a damaged image again in the same pass, since they may share its files
define lost: next; read wrong="/file differs"; done put_promise
has c C@-3; two; watch scrub_shape; next; read; lost; next; read; lost; next; read
----
  after 2min: disk scrub_shape /site/a A
  after 1s: disk scrub_shape /site/b B
  after 1s: disk scrub_shape /site/c C
  after 1s: disk scrub_shape /site/a A
  after 1s: disk scrub_shape /site/c C
wait 1min
----
  nothing

# alternates between unrepairable and healthy images, so that neither starves
define unmended: bad; fail put_promise no_space; wait 1s
repeat 4: has bad% I%@-%; has good% I1%@-1%
server; next; watch scrub_shape; repeat 4: unmended
skip 2min; repeat 3: done scrub_shape blocks=0; wait 1s; unmended // All damaged images are due again.
----
  after 1s: disk scrub_shape /site/bad2 B
  after 1s: disk scrub_shape /site/bad3 C
  after 1s: disk scrub_shape /site/bad4 D
  after 1s: disk scrub_shape /site/good1 K
  after 1s: disk scrub_shape /site/bad1 A
  after 1s: disk scrub_shape /site/good2 L
  after 1s: disk scrub_shape /site/bad2 B
  after 1s: disk scrub_shape /site/good3 M
  after 1s: disk scrub_shape /site/bad3 C
  after 1s: disk scrub_shape /site/good4 N

# limits concurrent repairs, and starts the next one when a slot is free
repeat 8: has x% I%@-%
server; next; repeat 8: bad; wait 1s
count put_promise; page /status/ problems.length; watch put_promise; wait 10s
----
  put_promise: 5 so far
  /status/ problems.length=8
fail put_promise no_space; wait 10s
----
  after 1s: disk put_promise /site/x6 F@-6

# resumes a repair when the download that interrupted it is aborted
two; next; bad; done put_promise load_index blocks=1; done prepare_stage missing=all; upload a C@0; done put_promise load_index
watch put_promise; fail prepare_stage index_conflict; done abort; wait 10s
----
  after 1s: disk put_promise /site/a A@-1

# marks a copy as damaged and repairs it when a requested block cannot be read
two; send c1 GetBlocks image=A blocks=[0 1]; done load_index blocks=2; watch scrub_shape put_promise problems
done read_blocks bytes=32KiB; wait 1s; bad; page /confirmation/site/a/ image
----
  after 1s: disk scrub_shape /site/a A
  disk put_promise /site/a A@-1
  problem: damage of /site/a
  /confirmation/site/a/ image=null

# scrubs only once after transient read errors, and not at all after a successful read
define get: send c1 GetBlocks image=A blocks=[0]
two; watch scrub_shape put_promise problems; get; done load_index; done read_blocks bytes=32KiB; wait 10s
----
  nothing
get; done read_blocks; wait 1s; read; get; done read_blocks; wait 10s
----
  after 1s: disk scrub_shape /site/a A

# does not count downloads that replace suspect images with newer ones towards the repair limit
repeat 6: has x% I%@-%
server; repeat 5: upload x% I%@0; done put_state scrub_shape blocks=2049; upload x% I1%@1; done put_promise
watch scrub_shape put_promise; next; bad
----
  after 2min: disk scrub_shape /site/x6 F
  disk put_promise /site/x6 F@-6

# clears a damage report when the directory is no longer served, or the image is removed or replaced
damaged; problems; config; problems
----
  /status/ problems.about=["damage of /site/a"]
  /status/ problems.about=[]
damaged; cleaned; problems; damaged; put a C@0; problems
----
  /status/ problems.about=[] (2 times)

# clears the problem about an aborted repair when the image is removed
two; next; bad; done put_promise load_index; fail prepare_stage index_conflict; done abort; problems; cleaned; problems
----
  /status/ problems.about=["damage of /site/a" "download /site/a"]
  /status/ problems.about=[]
