// The high-water mark in a path's floor rejects versions older than the last published one, even if the state file is
// lost.
define lost: has a null published=E@0 $*; start
define problems: page /status/ problems.about

# reports a lost state file with a suggested fix, and still rejects an older version
lost; watch problems=what answer put_promise; upload a D@-1
----
  problem: start: /site/a: the state file of the last deployed version, 00000000 signed at 2023-11-14T22:13:20.000Z, is missing: the server downloads that version or a newer one from a peer; if no peer has it, deploy it again
  to c1: refused /site/a D older_than_present

# accepts the same or a newer version after the state file is lost, and clears the problem
lost; put a E@0; problems; lost; put a F@1; problems
----
  /status/ problems.about=[] (2 times)

# accepts an older signature of the published image, but still rejects other old images
lost; put a E@-9; problems; watch answer; upload a D@-1
----
  /status/ problems.about=[]
  to c1: refused /site/a D older_than_present

# lets an append replace the existing tree only if it uploads the last published image
lost; watch put_promise=mode; upload a E@1 append=true
lost; watch put_promise=mode; upload a F@1 append=true
----
  disk put_promise /site/a E@1 mode=replace
  disk put_promise /site/a F@1 mode=append

# serves and reports an outdated state file, and rejects versions between it and the high-water mark
has a C@-100 published=E@0; start; watch problems=what answer; page /status/ images; upload a D@-50
----
  problem: start: /site/a: the version on the disk is older than the last deployed version, 00000000 signed at 2023-11-14T22:13:20.000Z: the server downloads that version or a newer one from a peer; if no peer has it, deploy it again
  /status/ images=1
  to c1: refused /site/a D older_than_present
upload a C@-60; done put_state // A new signature is accepted, but the image is still outdated.
----
  to c1: accepted /site/a C

# reports no problem when the high-water mark matches the state file or the tombstone
has a E@0 published=E@0; has b null published=E@0 floor=E@0{removing=false}; start; problems
----
  /status/ problems.about=[]

# reports no lost state file when a newer pending upload is about to replace it
lost promised=F@5; page /status/ downloads problems
----
  /status/ downloads=1 problems=[]

# checks the tombstone before the high-water mark
lost floor=D@-50{removing=false}; watch answer; upload a C@-60; upload a C@-40
----
  to c1: refused /site/a C already_removed
  to c1: refused /site/a C older_than_present

# forgets a directory's floors when it is removed from the configuration
lost; config other; problems; done adopt; config site; done adopt; watch put_promise; upload a D@-1
----
  /status/ problems.about=[]
  disk put_promise /site/a D@-1

# accepts an older version when the published image is missing and cannot be restored
has a E@-9 published=E@0 missing=true; start; fail put_promise; watch put_promise; upload a D@-20
----
  disk put_promise /site/a D@-20
