# shellcheck shell=bash
# To be sourced: installs pinned Python and Node.js libraries into a directory, and reuses them.

# Libraries are installed again when their list or their runtime changes, and when the directory has moved.
installed() { # list, directory, [runtime]
  cmp -s "$1" "$2/installed-list" && [ "$(cat "$2/installed-in" 2>/dev/null)" = "$2${3:+ $3}" ]
}
note_installed() { cp "$1" "$2/installed-list" && echo "$2${3:+ $3}" >"$2/installed-in"; }

install_python() { # list, folder
  local runtime
  runtime=$(python3 -c 'import sys; print(sys.base_prefix, sys.version)')
  installed "$1" "$2" "$runtime" && return
  rm -rf "$2"
  python3 -m venv "$2"
  "$2/bin/python" -m pip install --quiet --disable-pip-version-check --requirement "$1"
  note_installed "$1" "$2" "$runtime"
}
install_node() { # folder with package.json and package-lock.json, folder
  installed "$1/package-lock.json" "$2" && return
  rm -rf "$2"
  mkdir -p "$2"
  cp "$1/package.json" "$1/package-lock.json" "$2"
  npm ci --prefix "$2" --no-audit --no-fund --ignore-scripts --loglevel error
  note_installed "$1/package-lock.json" "$2"
}
