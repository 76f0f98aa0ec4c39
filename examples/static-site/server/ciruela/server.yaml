directories:
  site:
    keep-versions: 5
    hook-directory: /etc/ciruela/empty
    check: [/usr/local/bin/check-site]
    after: [/usr/local/bin/smoke-test, "http://localhost"]
