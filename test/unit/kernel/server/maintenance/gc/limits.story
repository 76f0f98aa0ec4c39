// The limits and error handling of garbage collection.
define due: has a A@0; start peers=0 indexCollectMs=5s; skip 1d; wait 1s
define listed: due; done list_index_folders folders=["00" "ff"]
define many: done list_indexes images=[B C D E F G H I J K L M N O P Q R S]

# deletes 16 indexes at a time, and spares one that an upload has needed since the listing
listed; many; count drop_index; upload b C@0 verify=false; watch drop_index list_indexes log:index_dropped; done drop_index
----
  drop_index: 16 so far
  log index_dropped S
  disk drop_index B

# continues with the next index directory after an error, and never runs two passes at once
listed; watch log:disk_failed=what list_indexes=folder list_index_folders; wait 10s; fail list_indexes; done list_indexes; wait 1s
fail list_index_folders; wait 6s
----
  log disk_failed what=list_indexes
  disk list_indexes folder=ff
  after 1s: disk list_index_folders
  log disk_failed what=list_index_folders
  after 5s: disk list_index_folders

# postpones index collection while five downloads are running
start peers=0; repeat 5: upload p% I%@0; done put_promise
watch list_index_folders; skip 2d; wait 1s
----
  nothing
done load_index prepare_stage commit; wait 1s
----
  after 1s: disk list_index_folders

# keeps the index of a retained version
start peers=0 keepVersions=1; put a A@0; put a B@10; put a C@20; skip 2d; wait 1s
watch drop_index; done list_index_folders folders=["00"]; done list_indexes images=[A B C]
----
  disk drop_index A

# retries the deletions of two paths separately even if their stages have the same name
has a B@5 promised=A@0; has b B@5 promised=A@0; start; watch problems log:disk_failed
fail abort; fail abort; wait 1s; fail abort; done abort
----
  log disk_failed /site/a
  problem: cleanup of /site/a
  log disk_failed /site/b
  problem: cleanup of /site/b
  problem over: cleanup of /site/b

# does not write the clean-shutdown marker during a repair, a deletion or a download
define stopping: watch mark_clean; stop
has a A@0 missing=true; start; stopping; has a B@5 promised=A@0; start; stopping; has a null promised=A@0; start; stopping; listed; many; stopping
----
  nothing

# saves the transfer counters only after they have changed
start peers=0; watch save_transfer; wait 2min step=20s
----
  nothing
put a A@0; always save_transfer: done save_transfer
wait 3min step=20s
----
  after 20s: disk save_transfer
