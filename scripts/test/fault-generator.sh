#!/usr/bin/env bash
# Runs seeded schedules of overlapping faults on real nodes.
set -euo pipefail

usage() {
  cat <<'HELP'
Usage: test.sh fault-generator [OPTION ...]

For each seed, draws a deployment and two or three overlapping operations, runs them on real nodes
under load and checks the guarantees. Then restarts every node and compares its data. Prints one line
per run, and exits with status 1 if any failed.

  --seeds LIST       seeds and ranges, such as 1-300 or 4,9,20-22 (default: 1)
  --jobs N           concurrent runs (default: 4, or 2 with --size large, or 1 with --size compose)
  --size SIZE        small: max_memory 6MB (the default)
                     large: cgroups of 128 to 512MB with the default limits; needs a release build
                     compose: max_memory 320MB in a 512MB cgroup
  --shape LIST       force parts of the shape, such as unsharded,factor=3,fill=100; --print shows all.
                     history=1 adds the linearizability and transfer checks. budget=1 adds a store
                     with a budget, and needs fill=100.
  --operations LIST  force the schedule. Each item is NAME[:ROLE][@START_MS][+DURATION_MS], and the
                     roles are leader, replica, other and raft.
  --cases LIST       run these pinned cases with each seed. With --size large, "all" means the large
                     cases, and otherwise the others. The case "soak" runs only if it is named.
  --old PROGRAM      the build that upgrade starts from (default: the last release, built from Git)
  --keep DIR         where failed runs leave their logs (default: target/fault-generator)
  --keep-all         also keep the logs of runs that pass
  --print            print the schedules, and run nothing
  --list             list the operations and the pinned cases

Environment:
  BINARY             the server to test (default: a debug build)
  LOADGEN            for history=1 and soak (default: loadgen beside the server)
  REDIS_SERVER       Redis 7.0 (default: redis-server)

Requires Linux, cc, cksum and permission to create memory cgroups. Power losses and fill-disk also
require unshare, mkfs.ext4 and loop devices.
HELP
}

case " $* " in *" --help "* | *" -h "*) usage; exit 0 ;; esac
[ -z "${BINARY:-}" ] || BINARY=$(realpath --canonicalize-existing "$BINARY")
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
target=$(cd "$root" && realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")

# The generator does not link the server, so it builds in seconds.
generator=$target/debug/fault-generator
(cd "$root" && cargo build --quiet --locked -p hypercache-test-support --bin fault-generator)
case " $* " in *" --list "* | *" --print "*) exec "$generator" "$@" ;; esac

options=(--keep "$target/fault-generator")
schedules=$("$generator" --print "$@")
if [[ $schedules == *upgrade:* && " $*" != *" --old"* ]]; then
  old=$("$root/scripts/test.sh" rolling-upgrade --build-only)
  options+=(--old "$old")
fi
if [ -z "${BINARY:-}" ]; then
  BINARY=$(cd "$root" && source scripts/lib/programs.sh && echo "$node")
fi

# A copy, because each run starts the program again and another build may replace it meanwhile.
copy=$(mktemp)
trap 'rm -f "$copy"' EXIT
install -m 0700 "$generator" "$copy"
BINARY=$BINARY "$copy" "${options[@]}" "$@"
