// How servers merge and report the progress of a canary release.
define tried: has a A@-1; start; gossip n1 features=[canary]; gossip n2; upload a B@0 canary={$*}; done put_promise load_index prepare_stage ready_stage
define behind: tried steps=[[n1] [n3]] retreat=A@1
define report: gossip n1 Canary image=B features=[canary] $*
define progress: page /downloading/ /site/a.waits_for /site/a.canary; page /metrics ciruela_paths_behind.samples.value

# shows the current step, and counts the path as outdated only when its turn has come
behind; progress; report done=[1]; progress; report done=[2]; progress
----
  /downloading/ /site/a.waits_for=[n1 n3] /site/a.canary={step=1 steps=3}
  /metrics ciruela_paths_behind.samples.value=[0]
  /downloading/ /site/a.waits_for=[n3] /site/a.canary={step=2 steps=3}
  /metrics ciruela_paths_behind.samples.value=[0]
  /downloading/ /site/a.waits_for=[] /site/a.canary={step=3 steps=3}
  /metrics ciruela_paths_behind.samples.value=[1]

# gossips unchanged progress only once per round, and only to peers that support it
behind; watch Canary=done; report done=[1]; report done=[1]; wait 1s
----
  to n1: Canary /site/a B done=[1]
  after 1s: to n1: Canary /site/a B done=[1]

# ignores the failure of a server that has passed, and keeps the first other failure
behind; watch log:canary_failed=machine commit; report done=[1] failed=n1; report failed=n3; report failed=n2; report done=[3]
----
  log canary_failed /site/a B machine=n3

# submits a rejected rollback again every five seconds
behind; watch verify; always verify: fail verify
report failed=n1; wait 11s
----
  verify
  after 5s: verify
  after 10s: verify

# replies with the failure only to a peer that has missed it
behind; report done=[1] failed=n3; watch Canary=[done failed]; report failed=n3; report
----
  to n1: Canary /site/a B done=[1] failed=n3

# reports a release as finished only for the exact live version, and never in reply to such a report
has a B@0; start; watch Canary=over; report timestamp=@1; report image=A; report over=true
----
  nothing
report
----
  to n1: Canary /site/a B over=true

# does not abort a running commit when a release without a rollback fails
tried steps=[[n0 n1]]; watch abort receipts; report failed=n1; done commit; watch Canary; wait 2s
----
  to c1: ReceivedImage /site/a B

# lists a version as unverified until every step has passed
tried steps=[[n0] [n1]] retreat=A@1; done commit; page /history/site/a versions.unverified; report done=[2]; page /history/site/a versions.unverified
----
  /history/site/a versions.unverified=[true false]
  /history/site/a versions.unverified=[false false]

# records the steps of a rolled-back release
behind; config site keepVersions=1; report failed=n1; done verify put_state; page /history/site/a versions.unverified versions.canary_steps versions.rejected
----
  /history/site/a versions.unverified=[false true] versions.canary_steps=[null [[n1] [n3]]] versions.rejected=[false false]

# does not rewrite the state file of a finished release while another upload is under way
tried steps=[[n0] [n1]] retreat=A@1; done commit; upload a C@9; watch put_state; report done=[2]; done put_promise
----
  nothing
