directories:
  rates:
    keep-versions: 30
