// An uploader that does not have the missing data, as in a rollback or a patch.
define lacks: upload a A@40; done put_promise; done load_index blocks=1; done prepare_stage missing=all; watch receipts problems=what
define declines: always GetBlock: fail GetBlock "block not found in any version"

# a single server reports a damaged retained version, and aborts the rollback within seconds
start peers=0 keepVersions=2; put a A@10; put a B@20; lacks; declines
wait 10s
----
  after 2s: problem: download /site/a: no source for the file file: it is damaged or missing in the version that this server has retained, the client does not have it, and no other server has it; upload the complete directory with `ciruela sync`, or choose another version
  after 3s: to c1: AbortedImage /site/a A cluster_abort_no_file_source

# a read error of the uploader is not taken for missing data
start peers=0; lacks; always GetBlock: fail GetBlock CantReadBlock
wait 30s
----
  nothing

# the abort waits for a listed server that does not respond, and the problem names it
start peers=1; lacks; declines
wait 3min until=abort
----
  after 2s: problem: download /site/a: no source for the file file: this server has no intact copy, the client does not have it, and no other server has supplied it (waiting for n1); upload the complete directory with `ciruela sync`, or choose another version
  after 130s: to c1: AbortedImage /site/a A cluster_abort_no_file_source

# the problem ends when a complete uploader supplies the block
start peers=1; lacks; declines; wait 4s
----
  after 2s: problem: download /site/a: no source for the file file: this server has no intact copy, the client does not have it, and no other server has supplied it (waiting for n1); upload the complete directory with `ciruela sync`, or choose another version
upload a A@40 by=c2; wait 1s; always GetBlock: done GetBlock
wait 5s; done write_block commit
----
  after 1s: problem over: download /site/a
  to c1: ReceivedImage /site/a A
  to c2: ReceivedImage /site/a A

# a missing index is reported in the same way
start peers=0; upload a A@0; done put_promise; fail load_index index_missing; watch receipts problems=what
always GetIndex: fail GetIndex IndexNotFound
wait 10s
----
  after 2s: problem: download /site/a: no source for the index: this server has no intact copy, the client does not have it, and no other server has it; upload the complete directory with `ciruela sync`, or choose another version
  after 3s: to c1: AbortedImage /site/a A cant_fetch_index

# peers are probed for the block that the uploader has declined, and their refusals end the download
start peers=2; gossip n1; gossip n2; always dial: done dial
upload a A@40; done put_promise; done load_index blocks=60; done prepare_stage missing=all; watch receipts
declines
always GetBlocks: fail GetBlocks
wait 10s
----
  after 3s: to c1: AbortedImage /site/a A cluster_abort_no_file_source
