#!/usr/bin/env bash
# merge.sh OUTPUT DIRECTORY...: moves the results of `npm run release` on each architecture into OUTPUT, with one SHA256SUMS.
set -euo pipefail
output=$1
shift
mkdir "$output"
for directory; do
  while read -r checksum name; do
    mv "$directory/$name" "$output/"
    echo "$checksum  $name"
  done <"$directory/SHA256SUMS"
done | sort --key 2 >"$output/SHA256SUMS"
cd "$output"
sha256sum --check --strict SHA256SUMS
