// The content of the status pages.
define fetching: has a A@-1; start; upload a B@0; done put_promise load_index blocks=3; done prepare_stage missing=[0 1]
define metric: page /metrics ciruela_$*.samples.value

# describes a download beside the version that is still served
fetching; page /downloading/ /site/a.new_blocks /site/a.missing_blocks /site/a.source /site/a.has_source /site/a.committed.image /site/a.is_checked
page /history/site/a head.image head.committed.image download.image_id; page /history/site/b head download; page /history/site
wait 1s; page /base-dirs/ /site.num_subdirs /site.num_downloading; page /watching/; metric missing_blocks; metric stalled_downloads
----
  /downloading/ /site/a.new_blocks=2 /site/a.missing_blocks=2 /site/a.source=true /site/a.has_source=true /site/a.committed.image=A /site/a.is_checked=false
  /history/site/a head.image=B head.committed.image=A download.image_id=B
  /history/site/b head=null download=null
  /history/site null
  /base-dirs/ /site.num_subdirs=1 /site.num_downloading=1
  /watching/ [/site/a]
  /metrics ciruela_missing_blocks.samples.value=[2]
  /metrics ciruela_stalled_downloads.samples.value=[0]

# shows what peers have gossiped
has a A@0; start; gossip n1 n2 ConfigSync; gossip n1 watching=[/site/b /site/a] complete={/site/a=B}
page /watched/; page /cluster/dirs/
----
  /watched/ {/site/a=A /site/b=absent}
  /cluster/dirs/ {/site=[n1 n2]}

# lists silent peers and those with other features
start peers=3; gossip n1 features=all; wait 2s; gossip n2 features=[hooks]; wait 1s
page /status/ peers.silent.name peers.silent.since peers.other_features.name; page /diagnostics/ peers.silent_ms
----
  /status/ peers.silent.name=[n3] peers.silent.since=[null] peers.other_features.name=[n2]
  /diagnostics/ peers.silent_ms=[3000 1000 null]

# omits a version whose files are missing, and counts it as outdated
has a A@0 missing=true; start; fail put_promise; page overview paths; page /history/site/a versions; metric paths_behind
----
  overview paths={/site/a=null}
  /history/site/a versions=[]
  /metrics ciruela_paths_behind.samples.value=[1]

# counts a rejected version as outdated only if it is newer than the live one
repeat 3: has a A@2; start check=lint; wait 1s; done read_marks refused=A@%; metric paths_behind
----
  /metrics ciruela_paths_behind.samples.value=[0] (2 times)
  /metrics ciruela_paths_behind.samples.value=[1]

# reports how long a path has been unchanged
start; wait 2s; put a A@0; wait 3s; page /history/site/a unchanged_ms; page /history/site/b unchanged_ms
----
  /history/site/a unchanged_ms=3000
  /history/site/b unchanged_ms=5000

# shows doctor the settings that apply, but not a hook's command
start; page /diagnostics/ directories.site.settings directories.site.keys
start autoClean=true check=secret; page /diagnostics/ directories.site.settings.keep-recent directories.site.settings.check
----
  /diagnostics/ directories.site.settings={num-levels=1 append-only=false auto-clean=false keep-versions=0 mtime-step=1s voters="not set" voter-count="not set" required-signatures=1 environment="not set" allow-delete="not set" enforce-download-keys=false check="not set" after="not set"} directories.site.keys=[settings deploy_keys free_bytes is_full directory write_error unavailable voters]
  /diagnostics/ directories.site.settings.keep-recent=172800s directories.site.settings.check=set

# shows doctor the state of each disk
define measured: space $*; page /diagnostics/ directories.site.free_bytes directories.site.is_full directories.site.write_error
start; measured freeBytes=256MiB; measured totalBytes=0 refusal={code=read_only detail=EROFS}; measured root=null freeBytes=1
----
  /diagnostics/ directories.site.free_bytes=268435456 directories.site.is_full=false directories.site.write_error=null
  /diagnostics/ directories.site.free_bytes=null directories.site.is_full=false directories.site.write_error=read_only
  /diagnostics/ directories.site.free_bytes=null directories.site.is_full=true directories.site.write_error=null
