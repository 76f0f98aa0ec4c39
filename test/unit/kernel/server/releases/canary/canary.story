// Canary releases: when a server may commit a version that other servers try first, and how a failed release is rolled
// back.
define peers: gossip n1 features=$*; gossip n2 features=$*
define tried: has a A@-1; start; peers [canary]; upload a B@0 canary={$*}
define behind: tried steps=[[n1] [n2]] retreat=A@1
define complete: done put_promise load_index prepare_stage ready_stage
define hear: gossip n1 Canary image=B $*

# delays the commit until all servers in the earlier canary steps have passed
behind; watch put_promise=canary commit=isReady; open put_promise; complete; hear done=[1]
----
  open: put_promise /site/a B@0 canary={steps=[[n1] [n2]] retreat=A@1}
watch commit=isReady Canary=done; hear done=[2]
----
  to n1: Canary /site/a B done=[3]
  to n2: Canary /site/a B done=[3]
  disk commit /site/a B isReady=true

# commits when it learns that the canary release finished while it was offline
behind; complete; watch commit; hear over=true
----
  disk commit /site/a B

# keeps waiting for the earlier canary steps after a restart
has a A@-1 promised=B@0{canary={steps=[[n1] [n2]] retreat=null}}; start; watch commit
done load_index prepare_stage ready_stage
----
  nothing

# commits immediately in the first canary step, notifies its peers, and drops the plan from the state file
tried steps=[[n0]] retreat=A@1; complete; watch Canary=[done over failed] put_state=canary
done commit
----
  to n1: Canary /site/a B done=[1] over=false failed=null
  to n2: Canary /site/a B done=[1] over=false failed=null
  disk put_state /site/a B@0 (no canary)
hear // A late query from a server that is still waiting.
----
  to n1: Canary /site/a B done=[] over=true failed=null

# publishes the pre-signed rollback when another server reports a canary failure
behind; complete; watch put_state=supersedes commit
hear failed=n1; done verify put_state; page /list-dir/site a.image; page /downloading/
----
  disk put_state /site/a A@1{first=@-1 author=@-1} supersedes=stage-B
  /list-dir/site a.image=A
  /downloading/ {}

# aborts a failed canary release that has no previous version, and reports the failure to peers that query it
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

# commits without waiting when the version is signed again without a canary plan
behind; complete; watch commit
upload a B@5; done put_promise; wait 1s
----
  disk commit /site/a B

# reports a canary failure when a peer offers a version that the check hook rejected before a restart
has a A@-1; start check=lint; wait 1s; done read_marks refused=B@0; peers [canary follow]; watch Canary=failed
connect c2 from=n1 offer="follow, canary"; send c2 Follow image=B canary={steps=[[n0]] retreat=A@1}; wait 1s
----
  after 1s: to n1: Canary /site/a B failed=n0
  after 1s: to n2: Canary /site/a B failed=n0

# keeps the canary plan in the state file when another signature with the same timestamp arrives
has a B@0 canary={steps=[[n1] [n2]] retreat=null}; start; watch put_state=canary
upload a B@0
----
  disk put_state /site/a B@0@0 canary={steps=[[n1] [n2]] retreat=null}

# retains a fully downloaded version that is rolled back before its commit, so that it can be released again
behind; config site keepVersions=1; complete; watch delete_old
hear failed=n1; done verify put_state; page /history/site/a versions.image versions.taken_back
----
  /history/site/a versions.image=[A B] versions.taken_back=[false true]

# notifies the client that its version was rolled back, and rejects a repeated upload for the same reason
behind; complete; watch AbortedImage answer
upload a A@1; done put_state; upload a B@0
----
  to c1: AbortedImage /site/a B taken_back
  to c1: accepted /site/a A
  to c1: refused /site/a B taken_back

# notifies peers and publishes the pre-signed rollback when the after hook fails on a canary server
has a A@-1; start after=reload; wait 1s; done read_marks; peers [canary]; upload a B@0 canary={steps=[[n0]] retreat=A@1}
complete; done commit list_changes; watch Canary=failed put_promise; fail run_hook; done put_mark verify
----
  to n2: Canary /site/a B failed=n0
  to n1: Canary /site/a B failed=n0
  disk put_promise /site/a A@1{first=@-1 author=@-1}

# retains the rollback target beyond the grace period, on a full disk and with keep-versions 0, until the release ends
tried steps=[[n0] [n1]] retreat=A@1; complete; watch keep_version forget_version; done commit keep_version
wait 5min step=5s; space freeBytes=1; wait 1s
----
  disk keep_version /site/a A@-1
hear done=[3]; wait 1s
----
  after 1s: disk forget_version /site/a

# restores the rollback target from its retained tree
tried steps=[[n0] [n1]] retreat=A@1; complete; done commit keep_version; wait 5min step=5s; watch prepare_stage=kept
hear failed=n1; done verify put_promise load_index
----
  disk prepare_stage /site/a A kept=stage-B

# retains nothing on a server that commits after all canary steps have passed
behind; complete; watch keep_version; hear done=[3]; done commit
----
  nothing

# publishes the pre-signed rollback even if it has seen no peer
has a A@-1; start peers=0 after=reload; wait 1s; done read_marks; upload a B@0 canary={steps=[[n0]] retreat=A@1}
complete; done commit list_changes; watch put_promise; fail run_hook; done put_mark verify
----
  disk put_promise /site/a A@1{first=@-1 author=@-1}
