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

is_listening() { # port on 127.0.0.1
  (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null
}

# The path need not exist.
absolute_path() {
  case $1 in
    /*) echo "$1" ;;
    *) echo "$PWD/$1" ;;
  esac
}

can_lock() { is_installed flock || is_installed perl; }

# Takes an exclusive flock(2) lock without waiting. The lock is held until the shell closes the descriptor.
try_lock() { # file descriptor
  if is_installed flock; then
    flock -n "$1"
  else
    perl -MFcntl=:flock -e 'exit !flock(STDIN, LOCK_EX | LOCK_NB)' <&"$1"
  fi
}
