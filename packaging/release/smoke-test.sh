#!/usr/bin/env bash
# smoke-test.sh FILE: makes one deployment to a closed cluster on loopback, with the client and the server of a release's
# executable or image archive.
set -euo pipefail
file=$(realpath "$1") work=$(mktemp --directory) address=127.0.238.1 pid=
trap '[ -z "$pid" ] || { kill "$pid" && wait "$pid"; } || true; rm -rf "$work"' EXIT
cd "$work"
if [[ $file == *.tar ]]; then
  image=$(podman pull --quiet "docker-archive:$file")
  # The container's root is the caller, who owns the directory.
  run=(podman run --rm --network host --user 0 --volume "$work:$work:z" --workdir "$work" --entrypoint "" "$image")
  bin=/usr/bin
else
  ln -s "$file" ciruela
  ln -s "$file" ciruela-server
  run=(env --ignore-environment "PATH=$PATH" "HOME=$work")
  bin=$work
fi

ssh-keygen -q -t ed25519 -N "" -f key
mkdir source
head -c 3000000 /dev/urandom >source/file
cluster=$("${run[@]}" "$bin/ciruela-server" init -c etc --db-dir db --directory "$work/site" --deploy-key key.pub "$address")
"${run[@]}" "$bin/ciruela-server" -c etc --db-dir db --host "$address" --override-machine-id 11111111111111111111111111111111 &
pid=$!
curl --fail --silent --noproxy '*' --retry 120 --retry-delay 1 --retry-all-errors "http://$address:24783/readyz"
"${run[@]}" "$bin/ciruela" sync -i key --cluster "$cluster" --confirm all --deadline 120s --replace source:/site/current "$address"
diff --recursive source site/current
