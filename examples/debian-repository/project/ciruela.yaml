targets:
  production:
    hosts: [web1, web2, web3]
    destination: /debian/stable
    confirm: majority # Do not wait for a server that is down. It catches up when it returns.
    on-ambiguity: refuse
