// Detection of volumes that are mounted inside an image's tree.

# reports a mount inside an image until it is unmounted, and ignores mounts outside images
has a A@0; start; watch problems=what; space mounts=["/a/photos" "/lost+found" "/other/x"]; space
----
  problem: mount in /site/a: a volume is mounted at /srv/site/a/photos; the server does not touch its files, but the mount stays with the old version after the next deployment: unmount it, mount it outside the path, and deploy a symbolic link to it
  problem over: mount in /site/a

# an image that is itself a mount point is not reported as damaged, and is not repaired
has a A@0; start scrubAfterMs=1s; watch problems put_promise; space mounts=["/a"]; wait 2s until=scrub_shape
fail scrub_shape other_device "open_directory: mount point"
----
  problem: mount in /site/a

# reports mounts inside a displaced foreign directory and inside a tree that is being deleted
start; watch problems; space mounts=["/.tmp.foreign.b.1f/photos" "/.tmp.old.c.1f/photos"]
----
  problem: mount in /site/b
  problem: mount in /site/c

# rereads the mount table when a tree of an image that contains a mount is replaced or deleted
start oldTreeGraceMs=2s; put a A@10; put b A@10; skip 5s; space mounts=["/a/photos"]; watch measure_space
put b B@20; put a B@20
----
  measure_space
skip 5s
----
  nothing
repeat 4: done delete_old
----
  measure_space (2 times)
