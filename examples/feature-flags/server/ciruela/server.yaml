directories:
  flags:
    keep-versions: 20
    check: [/etc/ciruela/hooks/check-flags]
