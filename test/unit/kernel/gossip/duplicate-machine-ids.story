// Cloned machines share a machine ID but count as separate servers, whereas a server with two addresses counts once.
// The `run` field of the status page identifies the process and distinguishes the two cases. 0.6.12 does not report it.
define one: pages n1={run=a}; every 1s: gossip n1
define both: pages n1={run=a} n2={machine_id=n1 run=$*}; every 1s: gossip n1 n2 as=n1
define peers: page /status/ peers.known peers.silent.addr peers.copies.addr problems.about

# counts two processes with the same machine ID as two servers, and reports both addresses
start; watch problems=what; both b; wait 2s; peers; page /metrics ciruela_known_peers.samples.value; wait 100s
----
  after 2s: problem: machine id: 10.0.0.1:24783 and 10.0.0.2:24783 have the same machine ID: they ignore each other until you give each its own /etc/machine-id (run systemd-machine-id-setup) and restart it
  /status/ peers.known=2 peers.silent.addr=[] peers.copies.addr=[10.0.0.1:24783 10.0.0.2:24783] problems.about=["machine id"]
  /metrics ciruela_known_peers.samples.value=[2]

# counts a cloned machine with two addresses once
start peers=3; pages n1={run=a} n2={machine_id=n1 run=b} n3={machine_id=n1 run=b}; every 1s: gossip n1 n2 n3 as=n1
wait 1min; peers; one; wait 100s; page /status/ peers.silent.length
----
  /status/ peers.known=2 peers.silent.addr=[] peers.copies.addr=[10.0.0.1:24783 10.0.0.2:24783 10.0.0.3:24783] problems.about=["machine id"]
  /status/ peers.silent.length=1

# reports a dead clone as silent although gossip with its machine ID still arrives
start; both b; wait 5s; one; wait 100s; peers
----
  /status/ peers.known=2 peers.silent.addr=[10.0.0.2:24783] peers.copies.addr=[10.0.0.1:24783 10.0.0.2:24783] problems.about=["peer 10.0.0.2:24783"]

# clears the problem when a clone gets its own machine ID
start; both b; wait 5s; gossip n1 n2; one; wait 2s; peers
----
  /status/ peers.known=2 peers.silent.addr=[] peers.copies.addr=[] problems.about=[]

# counts a server once if it has two addresses, even on 0.6.12, or restarts at another address
define counts: wait 20s; page /status/ peers.known problems.about
start; both a; counts; pages n1={run=b} n2={machine_id=n1 run=b}; counts
start; both a; pages n1={run=null} n2={machine_id=n1 run=null}; counts; counts
start; one; counts; pages n2={machine_id=n1 run=b}; every 1s: gossip n2 as=n1
counts
----
  /status/ peers.known=1 problems.about=[] (6 times)

# reports a clone of this server as a duplicate, then as silent after the clone dies
start peers=1; watch problems=what; pages n1={machine_id=n0 run=another}; every 1s: gossip n1 as=n0
wait 100s; peers
----
  after 1s: problem: machine id: this server (n0) and 10.0.0.1:24783 have the same machine ID: they ignore each other until you give each its own /etc/machine-id (run systemd-machine-id-setup) and restart it
  /status/ peers.known=1 peers.silent.addr=[] peers.copies.addr=[10.0.0.1:24783] problems.about=["machine id"]
watch; pages; every 1s; wait 150s; peers
----
  /status/ peers.known=1 peers.silent.addr=[10.0.0.1:24783] peers.copies.addr=[10.0.0.1:24783] problems.about=["peer 10.0.0.1:24783" network]
