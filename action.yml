name: Deploy with Ciruela
description: Downloads the Ciruela release that this action belongs to, and runs `ciruela sync`. Later steps can run `ciruela` too.
inputs:
  key:
    description: The private deploy key, as text or in Base64.
    required: true
  target:
    description: The target in ciruela.yaml. Defaults to the file's default target.
  cluster:
    description: The fingerprint of the cluster key. Defaults to the one in ciruela.yaml.
  message:
    description: The reason for the deployment, which `ciruela history` shows. It is shortened to about 4,096 bytes.
  arguments:
    description: Further arguments of `ciruela sync`, one per line, without quotes. A long option may share a line with its value, as in `--confirm all`.
  test:
    description: A shell command that tests the deployment, without the deploy key. If it fails, the job's build is rolled back. It implies `--rollback-on-failure`.
  working-directory:
    description: The directory in which to run `ciruela sync`.
    default: .
  sha256:
    description: The checksum of the executable. Defaults to the one in the release's SHA256SUMS, which detects corruption but not tampering.
  url:
    description: The URL of a directory with the release's files. Defaults to the release in the repository of this action, which must be public.
runs:
  using: composite
  # Inputs reach the scripts only through the environment, so the shell never parses them.
  steps:
    - shell: bash
      run: '"$GITHUB_ACTION_PATH/packaging/action/install.sh"'
      env:
        ACTION_REPOSITORY: ${{ github.action_repository }}
        INPUT_SHA256: ${{ inputs.sha256 }}
        INPUT_URL: ${{ inputs.url }}
    - shell: bash
      run: '"$GITHUB_ACTION_PATH/packaging/action/deploy.sh"'
      working-directory: ${{ inputs.working-directory }}
      env:
        CIRUELA_KEY: ${{ inputs.key }}
        INPUT_ARGUMENTS: ${{ inputs.arguments }}
        INPUT_CLUSTER: ${{ inputs.cluster }}
        INPUT_MESSAGE: ${{ inputs.message }}
        INPUT_TARGET: ${{ inputs.target }}
        INPUT_TEST: ${{ inputs.test }}
