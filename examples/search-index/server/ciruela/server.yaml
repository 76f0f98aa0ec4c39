directories:
  search:
    versions-directory: /srv/ciruela/search-versions
    keep-versions: 5
    check: [sqlite3, -safe, "file:{}/index.db?immutable=1", "SELECT count(*) FROM pages"]
