// The last version that was published at a path keeps out older ones, also when its state is lost.
define lost: has a null published=E@0 $*; start
define problems: page /status/ problems.about

# a state that is lost is a problem that says what to do, and an old signature brings nothing back
lost; watch problems=what answer put_promise; upload a D@-1
----
  problem: start: /site/a: the state file of the last deployed version, 00000000 signed at 2023-11-14T22:13:20.000Z, is missing: the server downloads that version or a newer one from a peer; if no peer has it, deploy it again
  to c1: refused /site/a D older_than_present

# the same version and a newer image are welcome, and then all is well
lost; put a E@0; problems; lost; put a F@1; problems
----
  /status/ problems.about=[] (2 times)

# an older signature of the same image is welcome, and the floor still keeps out other images
lost; put a E@-9; problems; watch answer; upload a D@-1
----
  /status/ problems.about=[]
  to c1: refused /site/a D older_than_present

# the tree of the published image is no stranger to that image
lost; watch put_promise=mode; upload a E@1 append=true
lost; watch put_promise=mode; upload a F@1 append=true
----
  disk put_promise /site/a E@1 mode=replace
  disk put_promise /site/a F@1 mode=append

# an older state is served and told; a version between it and the floor is not taken
has a C@-100 published=E@0; start; watch problems=what answer; page /status/ images; upload a D@-50
----
  problem: start: /site/a: the version on the disk is older than the last deployed version, 00000000 signed at 2023-11-14T22:13:20.000Z: the server downloads that version or a newer one from a peer; if no peer has it, deploy it again
  /status/ images=1
  to c1: refused /site/a D older_than_present
upload a C@-60; done put_state // new signatures are taken, and the image is still too old
----
  to c1: accepted /site/a C

# a floor that says no more than the state, or than a removal, is no problem
has a E@0 published=E@0; has b null published=E@0 floor=E@0{removing=false}; start; problems
----
  /status/ problems.about=[]

# a promise takes the place of a state that is lost, and no problem is told
lost promised=F@5; page /status/ downloads problems
----
  /status/ downloads=1 problems=[]

# the floor of a removal goes before that of a publication
lost floor=D@-50{removing=false}; watch answer; upload a C@-60; upload a C@-40
----
  to c1: refused /site/a C already_removed
  to c1: refused /site/a C older_than_present

# a server that forgets a directory forgets its floors
lost; config other; problems; done adopt; config site; done adopt; watch put_promise; upload a D@-1
----
  /status/ problems.about=[]
  disk put_promise /site/a D@-1

# an image that is gone and that no server has keeps nothing out
has a E@-9 published=E@0 missing=true; start; fail put_promise; watch put_promise; upload a D@-20
----
  disk put_promise /site/a D@-20
