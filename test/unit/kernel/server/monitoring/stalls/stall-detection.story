// @module-tag ci
// Stall detection: a download or connection that makes no progress for five minutes is reported with its cause, until
// data arrives.
define says: every 1s: gossip n1 inProgress={/site/a={image=$* stalled=false}}
define server: start peers=1 abandonMs=1d indexFetchMs=1d; gossip n1 ConfigSync; pages n1; always dial: done dial offer=many-blocks
define wants: upload a $*; done put_promise; close c1
define wanting: server; wants A@0; watch problems=what; says A mask=65535 source=false
define no-index: wanting; fail load_index index_missing
define no-blocks: wanting; done load_index blocks=3; done prepare_stage missing=all
define stalled: page /downloading/ /site/a.stalled

# reports a download after five minutes of unanswered block requests, until a block arrives
no-blocks; wait 295s; stalled; wait 15s; stalled
----
  /downloading/ /site/a.stalled=false
  after 5s: problem: download /site/a: no data has arrived for several minutes: the servers that have the version are not sending it: check their problems with `ciruela status`
  /downloading/ /site/a.stalled=true
always GetBlocks: done GetBlocks
always GetBlock: done GetBlock
wait 1min until=write_block; done write_block; wait 1s; stalled
----
  after 1s: problem over: download /site/a
  /downloading/ /site/a.stalled=false

# reports a download after five minutes of unanswered index requests
no-index; wait 295s; stalled; wait 15s; stalled
----
  /downloading/ /site/a.stalled=false
  after 5s: problem: download /site/a: no data has arrived for several minutes: the servers that have the version are not sending it: check their problems with `ciruela status`
  /downloading/ /site/a.stalled=true

# names the closed TCP port when a download stalls because it cannot connect to its source
wanting; pages; always dial: fail dial
fail load_index index_missing; wait 315s
----
  after 18s: problem: peer 10.0.0.1:24783: n1 (10.0.0.1:24783) is reachable over UDP but not over TCP: open its port 24783 for TCP in every firewall along the route
  after 5min: problem: download /site/a: no data has arrived for several minutes: n1 (10.0.0.1:24783) is reachable over UDP but not over TCP: open its port 24783 for TCP in every firewall along the route
watch; pages n1; always dial: done dial
wait 40s; page /status/ problems.about // The index has still not arrived.
----
  /status/ problems.about=["download /site/a"]

# reports a peer with a closed TCP port even when nothing is being downloaded
start peers=1; pages; watch problems; every 1s: gossip n1
wait 315s
----
  after 19s: problem: peer 10.0.0.1:24783

# distinguishes the loss of large packets from a closed port
no-index; pages n1={long=false}; wait 315s
----
  after 5min: problem: download /site/a: no data has arrived for several minutes: n1 (10.0.0.1:24783) is reachable over UDP, but its large packets are lost over TCP before they reach this server: allow ICMP, or lower the MTU at both ends of the tunnel
  after 301s: problem: connections of 10.0.0.1:24783: n1 (10.0.0.1:24783) is reachable over UDP, but its large packets are lost over TCP before they reach this server: allow ICMP, or lower the MTU at both ends of the tunnel

# detects a proxy that passes HTTP requests but blocks WebSocket connections
wanting; always dial: fail dial
fail load_index index_missing; wait 335s
----
  after 5min: problem: connections of 10.0.0.1:24783: n1 (10.0.0.1:24783) is reachable over UDP, but WebSocket connections to it fail although HTTP works: allow WebSocket on port 24783 in the proxies and firewalls between the two servers
  after 5min: problem: download /site/a: no data has arrived for several minutes: n1 (10.0.0.1:24783) is reachable over UDP, but WebSocket connections to it fail although HTTP works: allow WebSocket on port 24783 in the proxies and firewalls between the two servers

# does not report a stall while a peer is still waiting for the uploader's data
no-blocks; says A mask=32768 source=true
wait 10min step=2s; stalled
----
  /downloading/ /site/a.stalled=false

# keeps the stall timer running when newer versions supersede the stalled download
no-index; watch; repeat 6: wait 1min; connect c1; wants I1%@%; fail load_index index_missing; done delete_old
says P mask=65535 source=false
wait 10s; page /status/ problems.about
----
  /status/ problems.about=["download /site/a"]

# reports a disk request that stops making progress, but not one that is merely slow
wanting; done load_index; repeat 60: wait 10s; moves prepare_stage
----
  nothing
wait 305s; stalled
----
  after 61s: problem: frozen disk /srv/site: the disk has not responded for at least a minute: check the kernel log (dmesg), and whether a backup has frozen the file system (fsfreeze --unfreeze thaws it)
  after 301s: problem: download /site/a: no data has arrived for several minutes: the disk of /srv/site is not responding: check the kernel log (dmesg), and whether a backup has frozen the file system (fsfreeze --unfreeze thaws it)
  /downloading/ /site/a.stalled=true
done prepare_stage commit; wait 2s
----
  problem over: download /site/a
  after 1s: problem over: frozen disk /srv/site

# reports a frozen disk only after a write has been blocked for a minute
wanting; watch problems; done load_index; wait 65s
----
  after 61s: problem: frozen disk /srv/site

# reports a frozen disk on an idle server until it is thawed
start peers=0; watch problems=what; space isFrozen=true; wait 2s; space; wait 2s
----
  after 1s: problem: frozen disk /srv/site: the disk has not responded for at least a minute: check the kernel log (dmesg), and whether a backup has frozen the file system (fsfreeze --unfreeze thaws it)
  after 1s: problem over: frozen disk /srv/site

# reports the retry of an abandoned download that stalls again after it has received other data
define attempt: upload a A@$*; done put_promise; done load_index blocks=3; done prepare_stage missing=all; wait 2s
start peers=0; watch problems=what abort
attempt 0; close c1; wait 3min until=abort; done abort; wait 10s
----
  after 118s: disk abort /site/a
connect c1; attempt 1; done GetBlock write_block; wait 1s; close c1; wait 70s
----
  after 1min: problem: download /site/a: no data has arrived for several minutes: no server or client has the remaining data: deploy the version again
