// Scrubs and repairs that compete with uploads, errors and each other.
define scrubbing: has a A@-1; start peers=1 wasClean=false scrubBlocks=1; wait 1s
define damaged: scrubbing; gossip n1; done scrub_shape wrong=differs; fail put_promise no_space
define arrive: done put_promise load_index blocks=3; done prepare_stage commit
define finish: always scrub_blocks: done scrub_blocks

# resumes in the next version, and repeats only a read that found a mismatch or failed
define interrupted: scrubbing; done scrub_shape blocks=3; wait 1s; upload a B@0; $*; wait 2s; arrive; finish; wait 9s; count scrub_blocks
interrupted done scrub_blocks; interrupted done scrub_blocks wrong=differs; interrupted fail scrub_blocks
----
  scrub_blocks: 3 so far
  scrub_blocks: 4 so far (2 times)

# scrubs a path that was busy during the pass once it is idle
has a A@-1; start peers=1 wasClean=false; upload a B@0; watch scrub_shape; wait 3s; arrive; wait 3s; done scrub_shape blocks=0; wait 3s
----
  after 1s: disk scrub_shape /site/a B

# retries a failed repair when a new peer appears, but not when a known one gossips
has a A@-1; start wasClean=false; gossip n1; wait 1s; done scrub_shape wrong=differs; fail put_promise no_space; watch put_promise; gossip n1; wait 2s
----
  nothing
gossip n2; wait 2s
----
  after 1s: disk put_promise /site/a A@-1

# keeps the first report of damage through later findings and read errors
damaged; watch problems=what log:image_damaged; wait 2min until=scrub_shape; done scrub_shape wrong=other; fail put_promise no_space
wait 2min until=scrub_shape; fail scrub_shape
----
  problem: damage of /site/a: the stored version is damaged, differs: the server downloads it again as soon as a peer has it; unless you have restored a backup, look for a program that writes there, or check the disk

# verifies one repeated upload per directory at a time
has a A@0; has b A@0; has /other/x A@0; start other site; watch scrub_shape; always put_state: done put_state
upload a A@1; upload b A@1; upload /other/x A@1
----
  disk scrub_shape /site/a A
  disk scrub_shape /other/x A
done scrub_shape blocks=0
----
  disk scrub_shape /site/b A

# keeps the summary of missing paths until the last of their downloads ends
has a A@0 missing=true; has b B@0 missing=true; start; watch problems; fail put_promise
----
  problem: images of site
  problem: damage of /site/a
fail put_promise
----
  problem over: images of site
  problem: damage of /site/b

# does not retain a replaced tree that was swapped or is missing, unless a scrub has verified it
has a A@0 isOther=true; start keepVersions=1; put a B@10; page /history/site/a versions.image
has a A@0 missing=true; start keepVersions=1; fail put_promise; done revert_records; put a B@10; page /history/site/a versions.image
has a A@0 isOther=true; start keepVersions=1; wait 1s; done scrub_shape blocks=0; put a B@10; page /history/site/a versions.image
----
  /history/site/a versions.image=[B] (2 times)
  /history/site/a versions.image=[B A]
