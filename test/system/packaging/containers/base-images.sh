#!/bin/bash
# Creates stand-ins for the Containerfile's two base images in podman's store, so that no image registry is needed.
# Arguments: a directory to create, the Node.js binary and its licence.
set -euo pipefail
root=$1 node=$2 licence=$3
read -r -d '' builder runtime < <(awk '$1 == "FROM" { print $2 }' packaging/container/Containerfile) || true
path=PATH=/usr/local/bin:/usr/sbin:/usr/bin
certificates=/etc/ssl/certs/ca-certificates.crt

# The build stage is Debian with this machine's Node.js, npm, registry and certificate authorities.
mmdebstrap --quiet --mode=root --variant=apt trixie "$root"
cp "$node" "$root/usr/local/bin/node"
cp "$licence" "$root/usr/local/LICENSE"
cp -a "$(dirname "$(realpath "$(command -v npm)")")/.." "$root/usr/local/lib/npm"
for each in npm npx; do ln -s "../lib/npm/bin/$each-cli.js" "$root/usr/local/bin/$each"; done
install -D -m 0644 $certificates "$root$certificates"
printf 'registry=%s\ncafile=%s\n' "$(npm config get registry)" $certificates >"$root/root/.npmrc"
tar -cC "$root" --one-file-system . | podman import --quiet --change "ENV $path" - "$builder"

# Like the distroless image, the runtime stage has the C and C++ libraries, and no shell.
{
  printf './%s\n' lib lib64 tmp etc/passwd etc/group etc/nsswitch.conf
  chroot "$root" dpkg -L libc6 libgcc-s1 libstdc++6 | sed -n '/gconv/d; s#^/usr/lib#.&#p'
} | sort -u | tar -cC "$root" --no-recursion --ignore-failed-read -T - |
  podman import --quiet --change "ENV $path" - "$runtime"
rm -rf --one-file-system "$root"
