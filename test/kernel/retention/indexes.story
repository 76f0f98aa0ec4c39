// Indexes that no image needs are dropped.
define turn: wait 1s; done list_index_folders folders=["00" "ff"]; done list_indexes images=$*; done drop_index list_indexes

# once a day the indexes of no image are dropped: not of one that is here, nor of one that is coming
has a A@0; start; watch list_index_folders list_indexes=folder drop_index; wait 1s
----
  nothing
skip 86398s; upload b B@0; turn [A B C] // the promise of B is not on the disk yet
----
  after 1s: disk list_index_folders
  disk list_indexes folder=00
  disk drop_index C
  disk list_indexes folder=ff
watch drop_index; done put_promise; skip 1d; turn [A B C]
----
  disk drop_index C

# nothing is dropped when a state could not be read
begin; done recover problems=[a] complete=false; done adopt; watch list_index_folders; skip 2d; wait 1s
----
  nothing

# nothing is dropped while a directory is away that had images, also of a folder that was listed before; then it goes on
has a A@0; start; skip 1d; fail scrub_shape; done list_index_folders folders=["00"]; watch drop_index
config; done list_indexes images=[A B]; config site numLevels=2; done adopt; skip 2d; open
----
  open: nothing
config site; has a A@0; done adopt; turn [A B]
----
  disk drop_index B

# indexes of replaced versions do not wait for the day when many bytes of them have come, or an eighth of that after a start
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

# the index of the version before stays until the command `after` has been told what has changed
define look: wait 1s; done list_index_folders folders=["00"]; done list_indexes images=[A B]
has a A@0; start after=reload indexCollectBytes=1; wait 1s; done read_marks; watch drop_index; put a B@1; look
----
  nothing
done list_changes run_hook put_mark; put a C@2; look
----
  disk drop_index A
