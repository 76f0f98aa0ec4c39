# .gitlab-ci.yml: after each push to the default branch, /site/current is replaced on all servers.
# The runner has to reach TCP port 24783 of the server that is named in the last line.
# Variable CIRUELA_KEY, protected: the text of a private key, whose public key is in master.key of the servers.
# Variable CIRUELA_CLUSTER: the fingerprint of the cluster key, SHA256:...; empty for an open cluster. Each runner is new,
# so without it any machine on the way can answer in the place of the server, and gets the upload.
# Variable CIRUELA_PACKAGE: the URL of the file that npm pack makes of Ciruela. npm 12 installs no URLs, so curl downloads it.
# Variable CIRUELA_PACKAGE_SHA256: the checksum of that file, from sha256sum. It is verified because the program gets the signing key.
# With --confirm all the step fails after 30 minutes (--deadline) while a server is down; --confirm 2 is content with two servers.
deploy:
  image: node:24
  variables:
    CIRUELA_CLUSTER: "" # write the fingerprint here, or set a variable of the project, which comes first
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  # One upload at a time. GitLab starts waiting jobs in any order, and the last upload wins, even of an older commit.
  # So set the order once, after the first run:
  # curl --request PUT --header "PRIVATE-TOKEN: $TOKEN" --data process_mode=oldest_first "$GITLAB/api/v4/projects/$PROJECT_ID/resource_groups/deploy"
  resource_group: deploy
  script:
    - npm ci && npm run build # writes ./build
    - curl --fail --silent --show-error --location --output /tmp/ciruela.tgz "$CIRUELA_PACKAGE"
    - echo "$CIRUELA_PACKAGE_SHA256  /tmp/ciruela.tgz" | sha256sum --check --strict
    - npm install --global --ignore-scripts /tmp/ciruela.tgz
    - ciruela sync --confirm all --replace ./build:/site/current node1.example.org
