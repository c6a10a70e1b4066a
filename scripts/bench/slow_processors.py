"""Gives threads processors of their own that are slower than the machine's: a control group (Linux, version 1 or 2) lets each run for a part of the time.

So a machine shows how programs go on with more processors than it has. Needs root.
"""

import contextlib
import pathlib

GROUPS = pathlib.Path("/sys/fs/cgroup")
# Microseconds. Short, as all who wait for a thread wait until its time goes on.
PERIOD = 5000


@contextlib.contextmanager
def slowed(process, threads, share):
    """Threads of a process, by their ids, each of which has `share` of a processor."""
    limit = _limit_v1 if (GROUPS / "cpu/cpu.cfs_quota_us").exists() else _limit_v2
    with contextlib.ExitStack() as groups:
        limit(groups, process, threads, int(share * PERIOD))
        yield


def _made(groups, folder, member, members, home):
    """A group until the end of `groups`, when its member goes home."""
    folder.mkdir()
    groups.callback(folder.rmdir)
    groups.callback((home / members).write_text, str(member))
    return folder


def _limit_v1(groups, _, threads, quota):
    home = GROUPS / "cpu"
    for thread in threads:
        group = _made(groups, home / f"hypercache-bench-{thread}", thread, "tasks", home)
        (group / "cpu.cfs_period_us").write_text(str(PERIOD))
        (group / "cpu.cfs_quota_us").write_text(str(quota))
        (group / "tasks").write_text(str(thread))


def _limit_v2(groups, process, threads, quota):
    own = pathlib.Path(f"/proc/{process}/cgroup").read_text().split("::", 1)[1].strip()
    (GROUPS / "cgroup.subtree_control").write_text("+cpu")
    whole = _made(groups, GROUPS / f"hypercache-bench-{process}", process, "cgroup.procs", GROUPS / own.lstrip("/"))
    (whole / "cgroup.procs").write_text(str(process))
    for thread in threads:
        group = _made(groups, whole / str(thread), thread, "cgroup.threads", whole)
        (group / "cgroup.type").write_text("threaded")
        (whole / "cgroup.subtree_control").write_text("+cpu")
        (group / "cpu.max").write_text(f"{quota} {PERIOD}")
        (group / "cgroup.threads").write_text(str(thread))
