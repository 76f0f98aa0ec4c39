#!/usr/bin/env bash
# Checks that the simulator is deterministic. The same seeds must give the same digest across Node versions, time zones and
# locales, without the JIT compiler, and with servers created in a different order. Prints each mismatch and exits with status 1.
#
# usage: test/simulation/determinism.sh [SEEDS [FEWER [FEWEST]]]     defaults: 1000 seeds per Node version, 100 per environment, 20 without JIT
# JOBS sets the number of parallel processes. NODES="26 24" selects the Node versions, which npx downloads.
set -euo pipefail
cd "$(dirname "$0")/../.."
seeds=${1:-1000} fewer=${2:-100} fewest=${3:-20}
jobs=${JOBS:-1}
bad=0

# digest NODE SEEDS [VARIABLE=VALUE...]: prints the combined digest of seeds 1 to SEEDS.
digest() {
  local node=$1 last=$2
  shift 2
  env "$@" npx -y -p "node@$node" node --import tsx sim/main.ts --seeds "1..$last" --no-shrink --jobs "$jobs" \
    2>/dev/null | tail -n 1
}

# compare NAME DIGEST EXPECTED: prints the result, and records a failure if the digests differ.
compare() {
  if [ "$2" = "$3" ] && [[ "$2" == "digest "* ]]; then echo "$1: $2"; else
    echo "$1: $2, wanted: $3"
    bad=1
  fi
}

read -r -a nodes <<< "${NODES:-26 24}"
first=${nodes[0]}
all=$(digest "$first" "$seeds")
for node in "${nodes[@]}"; do
  compare "node $node, seeds 1..$seeds" "$([ "$node" = "$first" ] && echo "$all" || digest "$node" "$seeds")" "$all"
done

some=$(digest "$first" "$fewer")
for zone in Asia/Kathmandu America/St_Johns; do
  compare "TZ=$zone, seeds 1..$fewer" "$(digest "$first" "$fewer" "TZ=$zone")" "$some"
done
for language in tr_TR.UTF-8 C; do
  compare "LANG=$language, seeds 1..$fewer" "$(digest "$first" "$fewer" "LANG=$language" "LC_ALL=$language")" "$some"
done

few=$(digest "$first" "$fewest")
compare "jitless, seeds 1..$fewest" "$(digest "$first" "$fewest" "NODE_OPTIONS=--jitless --no-warnings")" "$few"

# --check runs each seed a second time with servers created and listed, and unordered collections iterated, in a different order.
if npx -y -p "node@$first" node --import tsx sim/main.ts --seeds "1..$fewer" --check --no-shrink --jobs "$jobs"; then
  echo "another order, seeds 1..$fewer: the same"
else
  bad=1
fi
exit "$bad"
