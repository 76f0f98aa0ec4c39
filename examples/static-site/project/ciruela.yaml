targets:
  production:
    hosts: [web1, web2, web3]
    source: site
    destination: /site/current
    retain: ["assets/**"] # Open pages can still load the assets of earlier releases.
    on-ambiguity: refuse
