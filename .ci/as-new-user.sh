#!/usr/bin/env bash
# Runs a command as the user nobody, with only Rust, a C compiler, make and the standard utilities on the PATH.
# Requires root and CARGO_TARGET_DIR, which that user then owns.
set -euo pipefail
cd -P "$(dirname "${BASH_SOURCE[0]}")/.."
sysroot=$(rustc --print sysroot) cargo_home=${CARGO_HOME:-$HOME/.cargo} home=$CARGO_TARGET_DIR/new-user

if [ "${1:?Usage: as-new-user.sh COMMAND ...}" != --unshared ]; then
  # The user reads this download cache, but cannot write to it.
  cargo fetch --locked --quiet
  # Some crates are published with files that only their owner may read.
  chmod --recursive a+rX "$cargo_home/registry"
  # A checkout made with a strict umask is not readable otherwise.
  chmod a+rx .
  git ls-tree -r -t -z --name-only HEAD | xargs -0 chmod --silent a+rX || true
  rm -rf "$home"
  mkdir -p "$home/bin"
  ln --symbolic "$sysroot"/bin/{cargo,rustc,rustdoc} "$home/bin"
  for program in cc as ld ar nm ranlib make sh bash awk basename cat chmod cmp cp cut date diff dirname echo env expr false \
    find getconf grep head id install ln ls mkdir mkfifo mktemp mv printf rm rmdir sed sleep sort tail tee touch tr true uname uniq wc; do
    ln --symbolic "$(type -P "$program")" "$home/bin"
  done
  mkdir -p "$CARGO_TARGET_DIR"/{debug,tmp}
  chown nobody: "$CARGO_TARGET_DIR"
  chown --recursive --no-dereference nobody: "$CARGO_TARGET_DIR"/{debug,tmp} "$home"
  exec unshare --mount .ci/as-new-user.sh --unshared "$@"
fi
shift

# These directories may be below a private one, such as /root. In this mount namespace, an empty directory covers the private
# one, and they are mounted again at the same paths. Cargo therefore shares its build with the later steps.
as_user=(setpriv --reuid "$(id -u nobody)" --regid "$(id -g nobody)" --clear-groups)
directories=("$PWD" "$sysroot" "$cargo_home" "$CARGO_TARGET_DIR") descriptors=()
for directory in "${directories[@]}"; do
  exec {descriptor}<"$directory"
  descriptors+=("$descriptor")
done
for index in "${!directories[@]}"; do
  directory=${directories[index]} descriptor=${descriptors[index]} private=''
  until "${as_user[@]}" test -x "$directory"; do
    private=$directory directory=$(dirname "$directory")
  done
  directory=${directories[index]}
  if [ -n "$private" ]; then
    [ ! -d "$private" ] || mount -t tmpfs -o mode=755 tmpfs "$private"
    (umask 022 && mkdir -p "$directory")
    mount --no-canonicalize --bind "/proc/self/fd/$descriptor" "$directory"
  fi
  exec {descriptor}<&-
done

environment=(PATH="$home/bin" HOME="$home" CARGO_HOME="$cargo_home" CARGO_NET_OFFLINE=true)
for name in "${!CARGO_@}" "${!TEST_TIMES@}"; do
  environment+=("$name=${!name}")
done
exec "${as_user[@]}" env --ignore-environment --chdir "$PWD" "${environment[@]}" "$@"
