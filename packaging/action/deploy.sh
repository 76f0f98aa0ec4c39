#!/usr/bin/env bash
# The second step of action.yml, and the only one that has the deploy key: runs `ciruela sync` with the action's inputs.
set -euo pipefail
if [ -z "$CIRUELA_KEY" ]; then
  echo "::error::the input key is empty: check the name of the secret, and that this job may read it"
  exit 1
fi
# A record has 4,096 bytes for its message and metadata, and the metadata is shorter than the arguments that set it.
shorten_message() {
  local LC_ALL=C
  local end=$((4096 - ${#INPUT_ARGUMENTS}))
  ((${#INPUT_MESSAGE} > end && end > 3)) || return 0
  end=$((end - 3))
  # Cut before the first byte of a UTF-8 character.
  while [[ ${INPUT_MESSAGE:end:1} == [$'\x80'-$'\xbf'] ]]; do end=$((end - 1)); done
  INPUT_MESSAGE=${INPUT_MESSAGE:0:end}...
  echo "::warning::the message is too long, so only its first $end bytes are recorded"
}
shorten_message
arguments=(--concise)
[ -z "$INPUT_TARGET" ] || arguments+=("--target=$INPUT_TARGET")
[ -z "$INPUT_CLUSTER" ] || arguments+=("--cluster=$INPUT_CLUSTER")
[ -z "$INPUT_MESSAGE" ] || arguments+=("--message=$INPUT_MESSAGE")
[ -z "${INPUT_TEST-}" ] || arguments+=(--rollback-on-failure "--test=$INPUT_TEST")
while read -r line; do
  if [[ ${arguments[-1]} != --message && $line =~ ^(--[a-z-]+)\ +(.*)$ ]]; then
    line=${BASH_REMATCH[1]}=${BASH_REMATCH[2]}
  fi
  [ -z "$line" ] || arguments+=("$line")
done <<<"$INPUT_ARGUMENTS"
exec ciruela sync "${arguments[@]}"
