// @module-tag ci
// Garbage collection of indexes that no image references.
define turn: wait 1s; done list_index_folders folders=["00" "ff"]; done list_indexes images=$*; done drop_index list_indexes

# deletes unreferenced indexes daily, keeping those of committed images and pending uploads
has a A@0; start; watch list_index_folders list_indexes=folder drop_index; wait 1s
----
  nothing
skip 86398s; upload b B@0; turn [A B C] // B's upload record is not on disk yet.
----
  after 1s: disk list_index_folders
  disk list_indexes folder=00
  disk drop_index C
  disk list_indexes folder=ff
watch drop_index; done put_promise; skip 1d; turn [A B C]
----
  disk drop_index C

# deletes no index when a state file could not be read
begin; done recover problems=[a] complete=false; done adopt; watch list_index_folders; skip 2d; wait 1s
----
  nothing

# suspends index collection, even in mid-pass, while a directory that had images is not served
has a A@0; start; skip 1d; fail scrub_shape; done list_index_folders folders=["00"]; watch drop_index
config; done list_indexes images=[A B]; config site numLevels=2; done adopt; skip 2d; open
----
  open: nothing
config site; has a A@0; done adopt; turn [A B]
----
  disk drop_index B

# collects early once replaced indexes exceed the size threshold, or an eighth of it after a start
has a A@0; start indexCollectBytes=32KiB; watch list_index_folders drop_index; put a B@1; wait 1s
----
  nothing
put a C@2; turn [B C]
----
  after 1s: disk list_index_folders
  disk drop_index B
repeat 7: put a I%@1%
wait 1s
----
  nothing
put a D@20; put a E@21; wait 1s
----
  after 1s: disk list_index_folders

# collects early after a thousand tiny indexes
has a A@0; start; watch list_index_folders
repeat 501: put a B@%1; put a C@%2
wait 1s
----
  after 1s: disk list_index_folders

# keeps the previous version's index until the changes for the after hook have been listed
define look: wait 1s; done list_index_folders folders=["00"]; done list_indexes images=[A B]
has a A@0; start after=reload indexCollectBytes=1; wait 1s; done read_marks; watch drop_index; put a B@1; look
----
  nothing
done list_changes run_hook put_mark; put a C@2; look
----
  disk drop_index A
