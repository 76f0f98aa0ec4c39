#!/usr/bin/env bash
# The first step of action.yml: downloads and verifies the executable of the action's own version, and adds it to the job's PATH.
set -euo pipefail
fail() {
  echo "::error::$1"
  exit 1
}
download() {
  curl --fail --silent --show-error --location --retry 3 --output "$directory/$2" --url "$url/$1" ||
    fail "cannot download $url/$1: use the action at the tag of a public release, or set its input url"
}

case "$RUNNER_OS/$RUNNER_ARCH" in
  Linux/X64 | Linux/ARM64) ;;
  *) fail "there is no Ciruela executable for $RUNNER_OS/$RUNNER_ARCH: use a Linux runner" ;;
esac
version=$(sed -n 's/^  "version": "\(.*\)",$/\1/p' "$GITHUB_ACTION_PATH/package.json")
name=ciruela-$version-linux-${RUNNER_ARCH,,}
# An action that is used by its path has no repository of its own.
url=${INPUT_URL:-$GITHUB_SERVER_URL/${ACTION_REPOSITORY:-$GITHUB_REPOSITORY}/releases/download/v$version}
url=${url%/}
directory=$(mktemp --directory "$RUNNER_TEMP/ciruela.XXXXXX")

download "$name" ciruela
expected=${INPUT_SHA256,,}
if [ -z "$expected" ]; then
  download SHA256SUMS SHA256SUMS
  expected=$(awk -v name="$name" '$2 == name { print $1 }' "$directory/SHA256SUMS")
fi
read -r actual _ < <(sha256sum <"$directory/ciruela")
[ "$actual" = "$expected" ] || fail "$name has the checksum $actual, but ${expected:-none} was expected"
chmod +x "$directory/ciruela"
echo "$directory" >>"$GITHUB_PATH"
