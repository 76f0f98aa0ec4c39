// @module-tag ci
// Failure detection: a listed peer that sends no gossip is probed through its status page, then reported as a problem
// until its gossip resumes.
define up: pages $*; heard $*
define heard: every 1s: gossip $*
define silent: page /status/ peers.silent
define problems: page /status/ problems.about

# lists a never-seen peer as silent immediately, and reports a problem after a minute without a response
start; watch problems=what log:problem; up n1; wait 2s; silent; wait 376s
----
  /status/ peers.silent=[{addr=10.0.0.2:24783 name=n2 since=null}]
  after 63s: log problem
  after 63s: problem: peer 10.0.0.2:24783: n2 (10.0.0.2:24783) is not responding (not seen since this server started): start it; if it is running, open its port 24783 for TCP and UDP, and check that its peers.txt lists the other servers
up n1 n2; wait 2s; silent
----
  after 2s: problem over: peer 10.0.0.2:24783
  /status/ peers.silent=[]

# reports a dead peer within 90 seconds, with the time when it was last seen
start; watch problems=what; up n1 n2; wait 3s; up n1; wait 50s; silent
----
  /status/ peers.silent=[]
wait 40s; silent
----
  after 26s: problem: peer 10.0.0.2:24783: n2 (10.0.0.2:24783) is not responding (last seen 2023-11-14T22:13:23.000Z): start it; if it is running, open its port 24783 for TCP and UDP, and check that its peers.txt lists the other servers
  /status/ peers.silent=[{addr=10.0.0.2:24783 name=n2 since=@3s}]

# distinguishes a peer that is reachable only over TCP from one that is down
start; watch problems=what; pages n1 n2; heard n1; wait 90s
----
  after 65s: problem: peer 10.0.0.2:24783: n2 (10.0.0.2:24783) is reachable over TCP but not over UDP (not seen since this server started): open its port 24783 for UDP in both directions, and check that its peers.txt lists the other servers

# reports a network problem when no gossip arrives from any peer
start; pages; wait 90s; problems; up n2; wait 2s; problems
----
  /status/ problems.about=["peer 10.0.0.1:24783" "peer 10.0.0.2:24783" network]
  /status/ problems.about=["peer 10.0.0.1:24783"]

# does not report a silent address when its status page shows that it belongs to a live peer
start; watch problems; pages n1={run=null} n2={machine_id=n1 run=null}; heard n1; wait 10s; silent; wait 100s
----
  /status/ peers.silent=[]

# reports a dead peer once even if it has two addresses
start peers=3; pages n1={run=a} n2={machine_id=n1 run=a} n3; every 1s: gossip n1 n2 as=n1; gossip n3
wait 20s; up n3; wait 100s; page /status/ peers.silent.name problems.about
----
  /status/ peers.silent.name=[n2] problems.about=["peer 10.0.0.2:24783"]

# reports a closed TCP port for a peer that still gossips, but not for a dead peer
start; watch problems=what; up n1 n2; wait 10s; up n1; wait 50s
----
  nothing
start; watch problems=what; pages n1; heard n1 n2; wait 30s; silent; up n1 n2; wait 70s
----
  after 21s: problem: peer 10.0.0.2:24783: n2 (10.0.0.2:24783) is reachable over UDP but not over TCP: open its port 24783 for TCP in every firewall along the route
  /status/ peers.silent=[]
  after 2s: problem over: peer 10.0.0.2:24783

# reports its own blocked UDP port without blaming any peer, both during the outage and during recovery
define closed: pages n1 n2 n3; heard; wait 80s; page /status/ peers.silent.length; heard n1; wait 3s; heard n1 n2 n3; wait 3s
start peers=3; watch problems=what log:problem; closed
----
  after 65s: log problem
  after 65s: problem: network: no UDP traffic has arrived from any other server since start-up: if they are running, check that UDP port 24783 on this server is open in both directions, and that they list it in their peers.txt
  /status/ peers.silent.length=3
  after 2s: problem over: network
start peers=3; watch problems=what log:problem; up n1 n2 n3; wait 10s; closed
----
  after 76s: log problem
  after 76s: problem: network: no UDP traffic has arrived from any other server since 2023-11-14T22:13:30.000Z: if they are running, check that UDP port 24783 on this server is open in both directions, and that they list it in their peers.txt
  /status/ peers.silent.length=3
  after 2s: problem over: network

# reports a dead peer during a local UDP outage, and a peer with blocked UDP after the outage
start peers=3; pages n1 n2; wait 80s; problems
pages n1 n2 n3; heard n1 n3; wait 30s; watch problems=what
----
  /status/ problems.about=["peer 10.0.0.3:24783" network]
  problem: peer 10.0.0.2:24783: n2 (10.0.0.2:24783) is reachable over TCP but not over UDP (not seen since this server started): open its port 24783 for UDP in both directions, and check that its peers.txt lists the other servers

# blames its own firewall when no peer is reachable over TCP, until one of them responds
start peers=3; watch problems=what log:problem; pages; heard n1 n2 n3; wait 1min
----
  after 19s: log problem
  after 19s: problem: network: other servers are reachable over UDP, but none is reachable over TCP: open port 24783 for TCP in both directions, starting with this server's firewall
pages n1 n2; wait 90s
----
  after 7s: problem over: network
  after 20s: log problem
  after 20s: problem: peer 10.0.0.3:24783: n3 (10.0.0.3:24783) is reachable over UDP but not over TCP: open its port 24783 for TCP in every firewall along the route

# blames the individual peers when two of five have a closed TCP port
start peers=5; watch problems log:problem; pages n3 n4 n5; heard n1 n2 n3 n4 n5; wait 200s
----
  after 19s: log problem
  after 19s: problem: peer 10.0.0.2:24783
  after 23s: log problem
  after 23s: problem: peer 10.0.0.1:24783

# reports both times when its clock is behind those of all peers, until the clock is corrected
start; watch problems=what; pages n1={ahead=10min} n2={ahead=10min}; heard n1 n2; wait 30s; clock 10min; wait 1s
----
  after 4s: problem: clocks of peers: this server's clock shows 2023-11-14T22:13:24Z, but 2 of 2 peers show about 2023-11-14T22:23:24Z: correct this server's clock, and keep it synchronised with chrony or systemd-timesyncd
  after 1s: problem over: clocks of peers

# reports no clock problem when only one peer disagrees, whether there are one, two or four peers
define off: watch problems; pages n1={ahead=-10min} $*; heard n1 $*; wait 30s
start peers=2; off n2; start peers=4; off n2 n3 n4; start peers=1; off
----
  nothing
