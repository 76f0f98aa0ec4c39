# shellcheck shell=bash disable=SC2154
# The steps that change the configuration of an installed server. They follow the rules of remote.sh, and use its variables.

# each_step COUNT STEP [ARGUMENT...] ... runs several steps, each preceded by its number of words.
each_step() {
  while [ $# -gt 0 ]; do
    "${@:2:$1}"
    shift $(($1 + 1))
  done
}

# This lock is separate from that of a whole setup, because a revocation does not wait for that one.
transaction() {
  exec 8>>/run/ciruela-setup-write.lock
  flock --wait 60 8
  each_step "$@"
}

# require_unchanged PATH SHA256. A missing file has an empty hash.
require_unchanged() {
  [ "$([ ! -e "$1" ] || sha256sum <"$1")" = "${2:+$2  -}" ] || { echo "$1 has changed since setup read it"; return 1; }
}

remove_file() { [ ! -e "$1" ] || { rm -f "$1"; sync "${1%/*}"; }; }
ensure_directory() { mkdir -p "$1"; }

# set_access PATH MODE OWNER
set_access() { chown "$3" "$1/"; chmod "$2" "$1/"; }

# Prints the group that may enter each directory, or no group if everyone may.
private_groups() {
  for directory; do
    case $(stat -Lc %a "$directory" 2>/dev/null) in
      '' | *[1357]) echo "group " ;;
      *[1357]?) stat -Lc 'group %G' "$directory" ;;
      *) echo "group ciruela" ;;
    esac
  done
}

property() { systemctl show --property "$2" --value -- "$1"; }
find_absent() { for path; do [ -e "$path" ] || echo "$path"; done; }
find_missing_groups() { for name; do [ "$name" = ciruela ] || getent group "$name" >/dev/null || echo "$name"; done; }
# Earlier versions of polkit read no rules, and do not have this directory.
find_missing_polkit() { [ "$(property polkit.service LoadState)" = loaded ] && [ -d /etc/polkit-1/rules.d ] || echo "$1"; }
find_missing_units() { for name; do [ "$(property "$name" Id) $(property "$name" LoadState)" = "$name loaded" ] || echo "$name"; done; }
find_unreloadable() { for name; do [ "$(property "$name" LoadState) $(property "$name" CanReload)" != "loaded no" ] || echo "$name"; done; }

# check_staged STEPS... runs the steps on a copy of the configuration, and lets the installed server check the result.
check_staged() {
  staged=$(mktemp -d /run/ciruela-staged.XXXXXX)
  created=()
  trap 'rm -rf "$staged"; rmdir "${created[@]}" 2>/dev/null || true' EXIT
  cp -aLT /etc/ciruela "$staged"
  each_step "$@"
  runuser -u ciruela -- ciruela-server --config-base-dir "$staged" --check-config 2>&1 >/dev/null | sed "s|$staged/||g"
}

# in_stage STEP PATH [ARGUMENT...] runs a step on the copy of a file.
in_stage() { "$1" "$staged${2#/etc/ciruela}" "${@:3}"; }

# for_check STEP PATH [ARGUMENT...] creates a missing directory until the check ends.
for_check() {
  local path=$2 missing=()
  while [ ! -e "$path/" ]; do missing+=("$path"); path=${path%/*}; done
  created=("${missing[@]}" "${created[@]}")
  [ ${#missing[@]} = 0 ] || "$@"
}

reload_service() {
  ! systemctl is-active --quiet "$unit" || systemctl reload "$unit" 2>/dev/null ||
    { journalctl --unit "$unit" --lines 8 --output cat --no-pager; return 1; }
}

# uninstall FILE... stops the server for good, and deletes the files. It keeps every served file, and sets the database aside.
uninstall() {
  systemctl disable --now --quiet "$unit"
  [ ! -d /var/lib/ciruela ] ||
    find /var/lib/ciruela/ -mindepth 1 -maxdepth 1 ! -name lost+found -exec mv -t "$(mktemp -d /var/lib/ciruela-removed.XXXXXX)" {} +
  rm -f "$@" "/usr/local/lib/systemd/system/$unit"
  find /usr/local/bin -maxdepth 1 -lname "$programs/*" -delete
  rm -rf "$programs" "$work" "$package_hash" /var/cache/ciruela
  find /etc/ciruela -depth -type d -empty -delete 2>/dev/null || true
  systemctl daemon-reload
  sync -f /etc
}
