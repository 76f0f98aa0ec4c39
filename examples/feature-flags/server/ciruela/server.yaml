directories:
  flags:
    keep-versions: 20
    hook-directory: /etc/ciruela/empty
    check: [/etc/ciruela/hooks/check-flags]
