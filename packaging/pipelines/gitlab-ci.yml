# .gitlab-ci.yml: deploys the target `production` of ciruela.yaml after each push to the default branch.
# Create and commit that file first: ciruela init --source build --dir /site/current --cluster SHA256:... web1.example.org web2.example.org
# The runner must be able to reach TCP port 24783 on one of the target's hosts. Behind an HTTP proxy, set CIRUELA_PROXY for `ciruela sync`.
# Variable CIRUELA_KEY, protected, with the environment scope `production`: the private deploy key. Without that scope, GitLab also exports
# the key to the build. On the servers, put its public key in a file that the base directory lists in `upload-keys`. A key in master.key
# also works, but may deploy everywhere.
# GitLab masks new variables by default, and cannot mask a value with spaces or line breaks. Store the key in Base64, which the client
# decodes, with the type Variable rather than File: `base64 < id_ciruela | tr -d '\n'`
# Variable CIRUELA_CLUSTER: the fingerprint of the cluster key (SHA256:...), or empty to use the one in ciruela.yaml. A fresh runner knows no
# clusters, so it refuses a server with a cluster key unless it has the fingerprint.
# Variable CIRUELA_URL: the URL of a release's single executable for the runner's architecture, ciruela-VERSION-linux-ARCH.
# Variable CIRUELA_SHA256: its checksum from the release's SHA256SUMS. It is verified because the client has access to the deploy key.
# Variable SITE_URL, optional: a page that must respond after the deployment. If it does not, the job rolls back its own build and fails.
# With `confirm: majority` in ciruela.yaml, the job succeeds while a minority of servers is down. Add --confirm all to require every server.

# The build runs the scripts of every dependency, so it is a separate job, outside the environment that has the deploy key.
build:
  stage: build
  image: node:26
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  script:
    - npm ci && npm run build # writes ./build
  artifacts:
    paths: [build]

deploy:
  stage: deploy
  image: node:26
  environment: production
  variables:
    CIRUELA_CLUSTER: "" # empty uses the fingerprint in ciruela.yaml; a project variable takes precedence
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  # Run one deployment at a time. By default GitLab starts waiting jobs in any order, so an older commit could be deployed last.
  # To prevent that, set the order once, after the first run:
  # curl --request PUT --header "PRIVATE-TOKEN: $TOKEN" --data process_mode=oldest_first "$GITLAB/api/v4/projects/$PROJECT_ID/resource_groups/deploy"
  resource_group: deploy
  script:
    - curl --fail --silent --show-error --location --output /tmp/ciruela "$CIRUELA_URL"
    - echo "$CIRUELA_SHA256  /tmp/ciruela" | sha256sum --check --strict
    - install /tmp/ciruela /usr/local/bin/ciruela
    # Replace curl with your own test. It runs without the deploy key, and a failure undoes only this job's build.
    - |
      ciruela sync --target production --rollback-on-failure --concise \
        --test '[ -z "$SITE_URL" ] || curl --fail --silent --show-error --retry 3 --output /dev/null "$SITE_URL"'
