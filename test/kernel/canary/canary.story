// When a server takes a version that others try first, and how the version before comes back.
define peers: gossip n1 features=$*; gossip n2 features=$*
define tried: has a A@-1; start; peers [canary]; upload a B@0 canary={$*}
define behind: tried steps=[[n1] [n2]] retreat=A@1
define complete: done put_promise load_index prepare_stage ready_stage
define hear: gossip n1 Canary image=B $*

# a server holds the complete tree until all servers before it are content
behind; watch put_promise=canary commit=isReady; open put_promise; complete; hear done=[1]
----
  open: put_promise /site/a B@0 canary={steps=[[n1] [n2]] retreat=A@1}
watch commit=isReady Canary=done; hear done=[2]
----
  to n1: Canary /site/a B done=[3]
  to n2: Canary /site/a B done=[3]
  disk commit /site/a B isReady=true

# a server that was off while the others finished hears that it is over
behind; complete; watch commit; hear over=true
----
  disk commit /site/a B

# after a restart the same servers are waited for
has a A@-1 promised=B@0{canary={steps=[[n1] [n2]] retreat=null}}; start; watch commit
done load_index prepare_stage ready_stage
----
  nothing

# the first server takes the version at once, tells the others, and forgets the plan with it
tried steps=[[n0]] retreat=A@1; complete; watch Canary=[done over failed] put_state=canary
done commit
----
  to n1: Canary /site/a B done=[1] over=false failed=null
  to n2: Canary /site/a B done=[1] over=false failed=null
  disk put_state /site/a B@0 (no canary)
hear // a server that still waits asks later
----
  to n1: Canary /site/a B done=[] over=true failed=null

# where another server has trouble, the version before is published anew
behind; complete; watch put_state=supersedes commit
hear failed=n1; done verify put_state; page /list-dir/site a.image; page /downloading/
----
  disk put_state /site/a A@1{first=@-1} supersedes=stage-B
  /list-dir/site a.image=A
  /downloading/ {}

# where another server has trouble with a first version, it is given up, and others that ask hear of that
tried steps=[[n1] [n2]]; complete; watch Canary=failed abort
hear failed=n1; done abort; page /downloading/
----
  to n1: Canary /site/a B failed=n1
  to n2: Canary /site/a B failed=n1
  disk abort /site/a
  /downloading/ {}
wait 1s; hear failed=n1
----
  nothing
hear
----
  to n1: Canary /site/a B failed=n1

# signed again without a plan, the version is for all
behind; complete; watch commit
upload a B@5; done put_promise; wait 1s
----
  disk commit /site/a B

# a first server that has refused the version before its end tells the others when they offer it again
has a A@-1; start check=lint; wait 1s; done read_marks refused=B@0; peers [canary follow]; watch Canary=failed
connect c2 from=n1 offer="follow, canary"; send c2 Follow image=B canary={steps=[[n0]] retreat=A@1}; wait 1s
----
  after 1s: to n1: Canary /site/a B failed=n0
  after 1s: to n2: Canary /site/a B failed=n0

# a further signature of the same moment leaves a version its plan, also on the disk
has a B@0 canary={steps=[[n1] [n2]] retreat=null}; start; watch put_state=canary
upload a B@0
----
  disk put_state /site/a B@0@0 canary={steps=[[n1] [n2]] retreat=null}

# a complete version that has waited is kept when it is taken back, so that it can be released again
behind; config site keepVersions=1; complete; watch delete_old
hear failed=n1; done verify put_state; page /history/site/a versions.image versions.taken_back
----
  /history/site/a versions.image=[A B] versions.taken_back=[false true]

# a client whose version is taken back hears why, and the same version is refused for that reason
behind; complete; watch AbortedImage answer
upload a A@1; done put_state; upload a B@0
----
  to c1: AbortedImage /site/a B taken_back
  to c1: accepted /site/a A
  to c1: refused /site/a B taken_back

# a first server whose command after the swap fails tells the others, and publishes the version before anew
has a A@-1; start after=reload; wait 1s; done read_marks; peers [canary]; upload a B@0 canary={steps=[[n0]] retreat=A@1}
complete; done commit list_changes; watch Canary=failed put_promise; fail run_hook; done put_mark verify
----
  to n2: Canary /site/a B failed=n0
  to n1: Canary /site/a B failed=n0
  disk put_promise /site/a A@1
