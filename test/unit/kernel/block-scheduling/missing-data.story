// Downloads whose uploader does not have the missing data, as happens in a rollback or a patch.
define needs: upload a A@40; done put_promise; done load_index blocks=1; done prepare_stage missing=all; watch receipts problems=what
define declines: always GetBlock: fail GetBlock "block not found in any version"

# a single server reports a damaged retained version, and aborts the rollback within seconds
start peers=0 keepVersions=2; put a A@10; put a B@20; needs; declines
wait 10s
----
  after 2s: problem: download /site/a: no source for the file file: it is damaged or missing in the version that this server has retained, the client does not have it, and no other server has it; choose another version with `ciruela rollback --to ID`, or deploy its build again
  after 3s: to c1: AbortedImage /site/a A cluster_abort_no_file_source

# does not treat the uploader's read error as missing data
start peers=0; needs; always GetBlock: fail GetBlock CantReadBlock
wait 30s
----
  nothing

# delays the abort while a listed peer is unresponsive, and names that peer in the problem
start peers=1; needs; declines
wait 3min until=abort
----
  after 2s: problem: download /site/a: no source for the file file: this server has no intact copy, the client does not have it, and no other server has supplied it (waiting for n1); upload the complete directory with `ciruela sync` (with `--retain '!FILE'` or `--drop-retained` if only `retain` keeps the file), restore all damaged files in one `ciruela patch --put ... --put ...`, or choose another version with `ciruela rollback --to ID`
  after 130s: to c1: AbortedImage /site/a A cluster_abort_no_file_source

# clears the problem when another uploader supplies the missing block
start peers=1; needs; declines; wait 4s
----
  after 2s: problem: download /site/a: no source for the file file: this server has no intact copy, the client does not have it, and no other server has supplied it (waiting for n1); upload the complete directory with `ciruela sync` (with `--retain '!FILE'` or `--drop-retained` if only `retain` keeps the file), restore all damaged files in one `ciruela patch --put ... --put ...`, or choose another version with `ciruela rollback --to ID`
upload a A@40 by=c2; done put_promise; wait 1s; always GetBlock: done GetBlock
wait 5s; done write_block commit
----
  problem over: download /site/a
  to c1: ReceivedImage /site/a A
  to c2: ReceivedImage /site/a A

# reports a problem and aborts the download when no source has the index
start peers=0; upload a A@0; done put_promise; fail load_index index_missing; watch receipts problems=what
always GetIndex: fail GetIndex IndexNotFound
wait 10s
----
  after 2s: problem: download /site/a: no source for the index: this server has no intact copy, the client does not have it, and no other server has it; upload the complete directory with `ciruela sync`, or choose another version with `ciruela rollback --to ID`
  after 3s: to c1: AbortedImage /site/a A cant_fetch_index

# probes peers for a block that the uploader does not have, and aborts when they do not have it either
start peers=2; gossip n1; gossip n2; always dial: done dial
upload a A@40; done put_promise; done load_index blocks=60; done prepare_stage missing=all; watch receipts
declines
always GetBlocks: fail GetBlocks
wait 10s
----
  after 3s: to c1: AbortedImage /site/a A cluster_abort_no_file_source
