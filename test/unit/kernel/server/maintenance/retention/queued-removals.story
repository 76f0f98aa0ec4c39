// A removal that waits for one of the four slots is checked again before it starts.
define rules: $* autoClean=true keepMin=0 keepMax=0 keepRecentMs=0 keepListFile=/keep
define five: repeat 5: has v% I%@-9s
define queued: five; rules start peers=0; keeplist; wait 1min until=remove; watch remove

# starts the fifth removal when a slot is free, and only once
queued; wait 30s; count remove; done remove remove
----
  remove: 4 so far
  disk remove /site/v5

# spares a path that was signed again, is being uploaded or has a pending version
queued; upload v5 E@0; done put_state remove
queued; upload v5 F@0; done remove
queued; upload v5 F@0; done put_promise remove
----
  nothing

# spares a path when the keep list becomes unreadable or the rules change
queued; keeplist unread=true; done remove
queued; config site autoClean=true keepListFile=/keep; done remove
----
  nothing

# keeps the queue across a reload that changes nothing
queued; rules config site; done remove
----
  disk remove /site/v5

# lists hidden paths again when auto-clean is switched off
five; rules start peers=0; keeplist; wait 11s; watch GetBaseDir=listing; send c1 GetBaseDir; config site; send c1 GetBaseDir
----
  to c1: answer GetBaseDir listing=[]
  to c1: answer GetBaseDir listing=[[v1 A@-9s] [v2 B@-9s] [v3 C@-9s] [v4 D@-9s] [v5 E@-9s]]

# waits for two more passes when a hidden path is signed again
has a A@-9s; rules start peers=0; keeplist; wait 11s; upload a A@0; done put_state; watch remove; wait 20s
----
  after 19s: disk remove /site/a

# stops reporting and retrying a removal whose recovery finds the version in place
has a A@-9s; rules start peers=0; keeplist; wait 1min until=remove; watch remove recover_path problems log:disk_failed
fail remove removal_begun; wait 1s; done recover_path kind=unswitched; wait 5s
----
  log disk_failed /site/a
  problem: removal of /site/a
  after 1s: disk recover_path /site/a
  problem over: removal of /site/a
