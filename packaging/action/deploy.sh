#!/usr/bin/env bash
# The second step of action.yml, and the only one that has the deploy key: runs `ciruela sync` with the action's inputs.
set -euo pipefail
if [ -z "$CIRUELA_KEY" ]; then
  echo "::error::the input key is empty: check the name of the secret, and that this job may read it"
  exit 1
fi
arguments=(--concise)
[ -z "$INPUT_TARGET" ] || arguments+=("--target=$INPUT_TARGET")
[ -z "$INPUT_CLUSTER" ] || arguments+=("--cluster=$INPUT_CLUSTER")
[ -z "$INPUT_MESSAGE" ] || arguments+=("--message=$INPUT_MESSAGE")
while read -r line; do
  [ -z "$line" ] || arguments+=("$line")
done <<<"$INPUT_ARGUMENTS"
exec ciruela sync "${arguments[@]}"
