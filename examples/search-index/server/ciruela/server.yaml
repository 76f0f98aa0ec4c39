directories:
  search:
    versions-directory: /srv/ciruela/search-versions
    keep-versions: 5
    hook-directory: /etc/ciruela/empty
    check: [sqlite3, -safe, "file:{}/index.db?immutable=1", "SELECT count(*) FROM pages"]
