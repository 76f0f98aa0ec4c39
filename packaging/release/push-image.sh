#!/usr/bin/env bash
# push-image.sh DIRECTORY DESTINATION: pushes the images of a release as one image for all architectures, and prints its digest.
set -euo pipefail
directory=$1 destination=$2
digest=$(mktemp)
list=$(podman manifest create "localhost/ciruela-release:$$")
trap 'rm -f "$digest"; podman manifest rm "$list" >&2' EXIT
for archive in "$directory"/ciruela-*-image-*.tar; do
  podman manifest add "$list" "docker-archive:$archive" >&2
done
# Only Docker's format keeps the health check.
podman manifest push --quiet --all --format v2s2 --digestfile "$digest" "$list" "$destination" >&2
cat "$digest"
