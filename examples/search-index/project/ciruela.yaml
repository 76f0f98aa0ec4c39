targets:
  production:
    hosts: [web1, web2, web3]
    source: build
    destination: /search/current
    on-ambiguity: refuse
