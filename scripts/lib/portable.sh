# shellcheck shell=bash
# Sourced by the operator scripts, which must also run on macOS: bash 3.2, BSD utilities and bsdtar.
#
# Before bash 4.4, `set -u` rejects "${array[@]}" if the array is empty. Write ${array[@]+"${array[@]}"} for one that may be.

is_installed() { command -v "$1" >/dev/null 2>&1; }

# Sets an array to the non-empty lines of standard input.
read_lines() { # array name
  local _line
  eval "$1=()"
  while IFS= read -r _line || [ -n "$_line" ]; do
    [ -z "$_line" ] || eval "$1+=(\"\$_line\")"
  done
}

# The command that prints SHA-256 checksums. Both have the same output format.
# shellcheck disable=SC2034 # the scripts use it
if is_installed sha256sum || ! is_installed shasum; then SHA256=(sha256sum); else SHA256=(shasum -a 256); fi

# The path need not exist.
absolute_path() {
  case $1 in
    /*) echo "$1" ;;
    *) echo "$PWD/$1" ;;
  esac
}

# Without a template, mktemp on macOS ignores TMPDIR.
temporary_directory() { mktemp -d "${TMPDIR:-/tmp}/hypercache.XXXXXX"; }

can_lock() { is_installed flock || is_installed perl; }

# Takes an exclusive flock(2) lock without waiting. The lock is held until the shell closes the descriptor.
try_lock() { # file descriptor
  if is_installed flock; then
    flock -n "$1"
  else
    perl -MFcntl=:flock -e 'exit !flock(STDIN, LOCK_EX | LOCK_NB)' <&"$1"
  fi
}

# Flushes the file system that contains a path, or all file systems if sync cannot select one.
sync_file_system() { sync -f "$(absolute_path "$1")" 2>/dev/null || sync; }

# Writes an uncompressed archive of the files named on standard input, without owners or extended attributes.
tar_of() { # directory
  local options=(--uid 0 --gid 0 --format gnutar)
  [[ $(tar --version) != *'GNU tar'* ]] || options=(--owner=0 --group=0 --hard-dereference)
  # Without COPYFILE_DISABLE, macOS adds a ._ file for each file that has extended attributes.
  tr '\n' '\0' | COPYFILE_DISABLE=1 tar -cf - -C "$1" "${options[@]}" --numeric-owner --null -T -
}

# Runs tar on the archive on standard input, and reads the rest. bsdtar can exit early, which would fail the pipe's writer.
tar_from_pipe() { # options ...
  tar -f - "$@" && cat >/dev/null
}
