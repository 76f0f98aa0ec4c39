targets:
  production:
    hosts: [web1, web2, web3]
    source: build
    destination: /rootfs/current
    on-ambiguity: refuse
