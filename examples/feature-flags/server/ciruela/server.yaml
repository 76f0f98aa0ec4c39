directories:
  flags:
    keep-versions: 20
    hook-directory: /etc/ciruela/empty
    check: [/usr/local/bin/check-flags]
