targets:
  production:
    hosts: [web1, web2, web3]
    source: app
    destination: /app/current
    on-ambiguity: refuse
