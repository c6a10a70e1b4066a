#!/bin/bash
# Runs a command that may start the server as its child. A shell does not forward SIGTERM, and the
# container would end with the shell, before the server has saved.
set -u

# Prints the PIDs of the running servers in the session of this process.
servers() {
  local file pid name state session own
  read -r _ _ _ _ _ own _ </proc/self/stat
  for file in /proc/[0-9]*/stat; do
    read -r pid name state _ _ session _ 2>/dev/null <"$file" || continue
    if [[ $name =~ ^.(redis|valkey)-server.$ && $state != Z && $session == "$own" ]]; then echo "$pid"; fi
  done
}

# Without CAP_KILL, root can signal the server only as the user of the server.
send() { # signal, PID
  kill "-$1" "$2" || setpriv --reuid "$(awk '/^Uid:/ { print $2 }' "/proc/$2/status")" sh -c "kill -$1 $2"
} 2>/dev/null

# A background command would ignore SIGINT and SIGQUIT, and read from /dev/null.
env --default-signal=INT,QUIT -- "$@" <&0 &
command=$!
trap "send TERM \$command" TERM
# A terminal sends SIGINT to every process, and a second one stops the server without saving.
trap "[ -t 0 ] || send TERM \$command" INT
trap "for pid in \$(servers); do send HUP \$pid; done" HUP
# A signal interrupts the wait, which then leaves the variable unset.
until [ -v ended ]; do
  wait -p ended "$command"
  status=$?
  [ -e "/proc/$command" ] || break
done 2>/dev/null

for pid in $(servers); do send TERM "$pid"; done
while [ -n "$(servers)" ]; do sleep 0.05; done
exit "$status"
