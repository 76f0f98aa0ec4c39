// A server confirms an image to a client only while applications are certain to read it.

# confirms the live version during a download, but not during the commit that replaces it
has a A@0; start; upload a B@1; done put_promise load_index; page /confirmation/site/a/ image
----
  /confirmation/site/a/ image=A
done prepare_stage; page /confirmation/site/a/ image
----
  /confirmation/site/a/ image=null
done commit; page /confirmation/site/a/ image
----
  /confirmation/site/a/ image=B
