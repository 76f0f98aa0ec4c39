# shellcheck shell=bash
# The steps that `ciruela setup` runs on a server. Bash reads these functions, and then one `call` per step, from its SSH
# connection. An argument of a function is therefore on no command line. Pass secrets only to builtins.
#
# A step that has begun runs to its end, even if the client is killed, and every step can be repeated.

export LC_ALL=C PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
umask 022
cd / || exit
unit=ciruela-server.service
port=24783
programs=/usr/local/lib/ciruela
# Exists while a setup is unfinished. The file `pending` in it says whether the server is joining or being upgraded.
work=/var/lib/ciruela-setup
# The hash of the package file that setup has installed, which dpkg does not record.
package_hash=/var/cache/ciruela-setup.sha256
lock_file=/run/ciruela-setup.lock

# call TAG BYTES STEP [ARGUMENT...] runs a step on the next BYTES of input, and prints its status and output as one line.
call() {
  local tag=$1 bytes=$2 output
  shift 2
  output=$({ [ "$bytes" = 0 ] || head -c "$bytes"; } | {
    (set -eo pipefail; "$@") 2>&1
    status=$?
    cat >/dev/null
    exit $status
  })
  printf '\n%s %s %s\n' "$tag" $? "$(printf %s "$output" | base64 | tr -d '\n')"
}

has_content() { [ -d "$1" ] && [ -n "$(find "$1/" -mindepth 1 -maxdepth 1 ! -name lost+found -print -quit)" ]; }
has() { command -v "$1" >/dev/null; }

identify() {
  echo "user $(id -u)"
  echo "client ${SSH_CLIENT%% *}"
  echo "machine $(cat /etc/machine-id 2>/dev/null)"
  echo "boot $(uname -n) $(cat /proc/sys/kernel/random/boot_id 2>/dev/null)"
}

# relay SECONDS copies its input until that ends or stalls. Several reads share one process, to keep uploads fast.
relay() {
  local counts
  while counts=$(timeout "$1" dd bs=64K count=8 2>&1 >&3); do [[ $counts != 0+0* ]] || return 0; done 3>&1
  echo "the client has sent nothing for $1 seconds" >&2
}

# exit_when_silent SECONDS ends the shell's input if the client is lost, even in the middle of an upload.
exit_when_silent() {
  has timeout || return 0
  exec 4<&0
  exec < <(relay "$1" <&4) 4<&-
}

# The shell keeps this file open, and so holds the lock until its connection ends.
open_lock() { exec 9>>$lock_file; }

# lock SECONDS OWNER
lock() {
  ! has flock || flock --wait "$1" 9 || return
  echo "$$ $2 since $(date -u '+%F %T') UTC" >$lock_file || true
}

# Names another setup that holds the lock. The text outlives its shell, and an older client takes the lock without writing one.
lock_owner() {
  local pid owner
  read -r pid owner 2>/dev/null <$lock_file || return 0
  [ "$pid" = $$ ] || [ ! "/proc/$pid/fd/9" -ef $lock_file ] || echo "$owner"
}

inspect() {
  echo "system $(uname -s)"
  echo "cpu $(uname -m)"
  echo "libc $(getconf GNU_LIBC_VERSION 2>/dev/null)"
  [ -d /run/systemd/system ] || return 0
  echo "systemd yes"
  for tool in find flock getent gzip sha256sum timeout useradd /bin/kill; do has $tool || echo "missing $tool"; done
  ! has dpkg || echo "dpkg yes"
  echo "free $(df -Pk /usr/local | { read -r _; read -r _ _ _ free _; echo "$free"; })"
  case $(dpkg-query -W -f '${db:Status-Status}' ciruela 2>/dev/null) in
    '' | not-installed | config-files)
      if [ -L $programs/current ]; then echo "installation setup"; elif has ciruela-server; then echo "installation other"; fi
      if version=$(ciruela-server --version 2>/dev/null); then echo "version $version"
      elif [ -L $programs/current ]; then printf 'broken yes\nversion %s\n' "$(readlink $programs/current)"; fi ;;
    installed) printf 'installation package\nversion %s\n' "$(dpkg-query -W -f '${Version}' ciruela)" ;;
    *) printf 'installation package\nbroken yes\nversion %s\n' "$(dpkg-query -W -f '${Version}' ciruela)" ;;
  esac
  echo "owner $(lock_owner)"
  echo "pending $(cat $work/pending 2>/dev/null)"
  echo "service $(systemctl is-active $unit)"
  echo "enabled $(systemctl is-enabled $unit 2>/dev/null)"
  echo "port $(connect 127.0.0.1)"
  [ ! -e /var/lib/ciruela/mode ] && [ -z "$(ls -A /var/lib/ciruela/indexes 2>/dev/null)" ] || echo "data yes"
  echo "addresses $(hostname -I 2>/dev/null)"
  echo "firewall $(firewall)"
  for root in /etc/ciruela /etc/default/ciruela-server /etc/systemd/system/$unit.d /etc/polkit-1/rules.d/50-ciruela.rules; do
    [ ! -e $root ] || find -L $root \( -type f -o -type d \) \( ! -name '.*' -o -name .applied -o -name .applied.json \) ! -name lost+found -printf '%y %m %u %g %s %p\0' |
      while IFS=' ' read -r -d '' type mode user group size path; do
        [ "$size" -le 4000000 ] || { echo "$path is larger than 4 MB: move it out of the configuration"; exit 1; }
        echo "entry $type $mode $user $group $(printf %s "$path" | base64 -w0) $([ "$type" = d ] || base64 -w0 "$path")"
      done
  done
}

installed_build() { if [ "$1" = package ]; then cat $package_hash; else sha256sum <$programs/current/ciruela; fi; }

firewall() {
  if ufw status 2>/dev/null | grep -q 'Status: active'; then echo ufw
  elif firewall-cmd --state >/dev/null 2>&1; then echo firewalld
  elif iptables -S INPUT 2>/dev/null | grep -qv -- '-P INPUT ACCEPT'; then echo iptables
  elif has nft; then
    nft list chains 2>/dev/null | while read -r kind first second rest; do
      case "$kind $second $rest" in
        table*) table="$first $second" ;;
        chain*) chain=$first ;;
        'type hook input'*) printf 'nft %s %s ' "$table" "$chain" ;;
      esac
    done
  fi
}

connect() {
  case $(timeout 5 bash -c "exec 3<>/dev/tcp/\$0/$port && echo open" "$1" 2>&1) in
    open) echo open ;;
    *refused*) echo refused ;;
    *) echo blocked ;;
  esac
}

# probe NAME... prints the state of the port at each name, and the name's addresses.
probe() {
  for name; do
    {
      addresses=$(getent ahostsv4 "$name" | while read -r address type _; do [ "$type" != STREAM ] || printf '%s ' "$address"; done) || true
      [ -n "$addresses" ] && echo "$name $(connect "${addresses%% *}") $addresses" || echo "$name unknown"
    } &
  done
  wait
}

# Prints the directories that have content, but belong to another user than the server's.
find_foreign() {
  for directory; do
    [ ! -e "$directory" ] || [ "$(stat -Lc %U "$directory")" = ciruela ] ||
      [ -z "$(find "$directory/" -mindepth 1 -maxdepth 1 ! -name lost+found -print -quit)" ] || echo "$directory"
  done
}

find_missing() { for program; do [ -x "$program" ] || echo "$program"; done; }

warnings() { journalctl --unit $unit --lines 200 --output cat --no-pager | { grep '"level":"\(warn\|error\)' || true; } | tail -n 2; }

# put PATH MODE SHA256 stores the compressed input.
put() {
  mkdir -p "${1%/*}"
  gzip -d >"$1.part" && [ "$(sha256sum <"$1.part")" = "$3  -" ] || { rm -f "$1.part"; return 1; }
  chmod "$2" "$1.part"
  mv -f "$1.part" "$1"
}

# Reads the start of a package from the input.
describe_package() { dpkg-deb -f /dev/stdin Package Version Architecture; }

# The next two steps check what has been uploaded, and print its version.
check_program() {
  [ -e "$programs/$1/ciruela-server" ] || ln -s ciruela "$programs/$1/ciruela-server"
  sync -f "$programs/$1"
  "$programs/$1/ciruela-server" --version
}

check_package() {
  apt-get install --simulate -qq --allow-downgrades --no-remove --no-install-recommends $work/ciruela.deb >/dev/null ||
    [ "$(dpkg-query -W -f '${db:Status-Status}' ciruela)" != installed ]
  [ "$(dpkg-deb -f $work/ciruela.deb Package)" = ciruela ]
  dpkg-deb -f $work/ciruela.deb Version
}

# check_with_upload KIND DIRECTORY lets an uploaded program check the configuration, without installing it.
check_with_upload() {
  server=("$programs/$2/ciruela-server")
  if [ "$1" = package ]; then
    # Unlike /run and /var, this file system is known to allow programs.
    unpacked=$programs-unpacked
    trap 'rm -rf "$unpacked"' EXIT
    dpkg-deb -x $work/ciruela.deb $unpacked
    server=("$unpacked/usr/lib/ciruela/node" "$(readlink -f $unpacked/usr/bin/ciruela-server)")
  fi
  runuser -u ciruela -- "${server[@]}" --check-config >/dev/null
}

discard_upload() {
  [ "$(readlink $programs/current)" = "$1" ] || rm -rf "${programs:?}/$1"
  rm -f $work/ciruela.deb
  rmdir $programs $work 2>/dev/null || true
}

begin() {
  mkdir -p $work
  echo "$1" >$work/pending
  sync $work/pending $work
}

finish() { rm -rf $work; }

# Keeps the previous release, because a running `ciruela watch` may still load its files.
install_program() {
  previous=$(readlink $programs/current) || true
  ln -sfn "$1" $programs/next
  mv -Tf $programs/next $programs/current
  for directory in "$programs"/*; do
    case ${directory##*/} in current | "$1" | "$previous") ;; *) rm -rf "$directory" ;; esac
  done
}

install_package() {
  export DEBIAN_FRONTEND=noninteractive
  # apt refuses to run after an interrupted dpkg.
  [ -z "$(dpkg --audit ciruela 2>/dev/null)" ] || dpkg --force-confold -i $work/ciruela.deb
  apt-get install -qy --reinstall --allow-downgrades --no-remove --no-install-recommends -o DPkg::Lock::Timeout=120 -o Dpkg::Options::=--force-confold $work/ciruela.deb
  sha256sum <$work/ciruela.deb >$package_hash
}

# Reads the unit from the input. An operator's own unit in /etc takes precedence over it.
install_service() {
  if [ -L $programs/current ]; then
    mkdir -p /usr/local/bin
    for name in ciruela ciruela-server; do
      [ -e /usr/local/bin/$name ] || ln -sfn $programs/current/$name /usr/local/bin/$name
    done
  fi
  put /usr/local/lib/systemd/system/$unit 644 "$1"
  getent passwd ciruela >/dev/null ||
    useradd --system --user-group --home-dir /var/lib/ciruela --no-create-home --shell /usr/sbin/nologin ciruela
}

# An unconfigured server must not see the peers before it has the cluster key.
stop() { ! systemctl is-active --quiet $unit || systemctl stop $unit; }

# make_directory PATH MODE OWNER creates a directory, or takes over an empty one such as a new mount point.
make_directory() {
  has_content "$1" || install -d -m "$2" -o "${3%:*}" -g "${3#*:}" "$1"
}

# write_file PATH MODE OWNER BASE64 replaces a file durably. No other user can read it before it has its mode.
write_file() {
  temporary=${1%/*}/.${1##*/}.setup
  mkdir -p "${1%/*}"
  rm -f "$temporary"
  (umask 077; printf %s "$4" | base64 -d >"$temporary")
  chown "$3" "$temporary"
  chmod "$2" "$temporary"
  sync "$temporary"
  mv -f "$temporary" "$1"
  sync "${1%/*}"
}

enable_service() { systemctl enable --quiet $unit; }

restart() {
  sync -f /usr/local
  systemctl daemon-reload
  systemctl reset-failed $unit 2>/dev/null || true
  since=$(date +%s)
  timeout "$1" systemctl restart $unit 2>/dev/null || { journalctl --unit $unit --since "@$since" --lines 8 --output cat --no-pager; return 1; }
}

# Prints the response to a health check, which a closed cluster gives without TLS on the loopback interface.
health() {
  timeout 10 bash -c "exec 3<>/dev/tcp/127.0.0.1/$port && printf 'GET /caught-up HTTP/1.0\r\nHost: localhost\r\n\r\n' >&3 && cat <&3" 2>/dev/null || true
}

# handshake BASE64 sends a TLS ClientHello to the server, and prints its response in base64, or `stopped`. The alert after
# the first part makes the server close the connection.
handshake() {
  systemctl is-active --quiet $unit || { echo stopped; return; }
  timeout 10 bash -c 'exec 3<>"/dev/tcp/127.0.0.1/$0" && printf %s "$1" | base64 -d >&3 &&
    dd bs=64K count=1 status=none <&3 && printf "\25\3\3\0\2\2\50" >&3 && cat <&3' $port "$1" 2>/dev/null | base64 -w0 || true
}
