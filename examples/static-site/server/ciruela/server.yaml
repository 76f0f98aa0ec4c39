directories:
  site:
    keep-versions: 5
    hook-directory: /etc/ciruela/empty
    check: [/etc/ciruela/hooks/check-site]
    after: [/etc/ciruela/hooks/smoke-test, "http://localhost"]
