directories:
  site:
    keep-versions: 5
    check: [/etc/ciruela/hooks/check-site]
    after: [/etc/ciruela/hooks/smoke-test, "http://localhost"]
