directories:
  debian:
    keep-versions: 10
