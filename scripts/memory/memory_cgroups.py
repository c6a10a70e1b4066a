"""Creates memory cgroups below this process's own, with cgroup v1 or v2."""

import contextlib
import os
import pathlib
from collections.abc import Iterator

MOUNT = pathlib.Path("/sys/fs/cgroup")


class Unavailable(RuntimeError):
    """This process may not create memory cgroups."""


class Cgroup:
    def __init__(self, path: pathlib.Path, is_v2: bool) -> None:
        self.path, self.is_v2 = path, is_v2

    @contextlib.contextmanager
    def child(self, name: str) -> Iterator["Cgroup"]:
        """A new cgroup. Its processes must have ended when the block ends."""
        path = self.path / f"hypercache-{os.getpid()}-{name}"
        path.mkdir()
        try:
            yield Cgroup(path, self.is_v2)
        finally:
            path.rmdir()

    def limit(self, size: int) -> None:
        """Limits its memory and turns off swapping."""
        if self.is_v2:
            self.write("memory.max", size)
            if (self.path / "memory.swap.max").exists():
                self.write("memory.swap.max", 0)
        else:
            self.write("memory.limit_in_bytes", size)
            self.write("memory.swappiness", 0)

    def write(self, file: str, value: object) -> None:
        (self.path / file).write_text(str(value))

    def command_prefix(self) -> tuple[str, ...]:
        """Runs the command that follows in this cgroup."""
        return ("sh", "-c", 'echo $$ >"$0" && exec "$@"', str(self.path / "cgroup.procs"))

    def oom_kills(self) -> int:
        text = (self.path / ("memory.events" if self.is_v2 else "memory.oom_control")).read_text()
        return int(dict(line.split() for line in text.splitlines())["oom_kill"])


def own() -> Cgroup:
    memberships = [line.split(":", 2) for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines()]
    for _, controllers, path in memberships:
        if "memory" in controllers.split(","):
            # In a container, the mount is the process's own cgroup and the path is the host's.
            nested = MOUNT / "memory" / path.lstrip("/")
            return Cgroup(nested if nested.is_dir() else MOUNT / "memory", False)
    for _, controllers, path in memberships:
        if not controllers:
            return Cgroup(MOUNT / path.lstrip("/"), True)
    raise Unavailable("this process is in no memory cgroup")


@contextlib.contextmanager
def parent() -> Iterator[Cgroup]:
    """This process's cgroup, prepared for children that have memory limits."""
    with contextlib.ExitStack() as stack:
        try:
            group = own()
            if group.is_v2 and "memory" not in (group.path / "cgroup.subtree_control").read_text().split():
                # A v2 cgroup can enable a controller for its children only while it has no processes itself.
                stack.enter_context(group.child("driver")).write("cgroup.procs", os.getpid())
                stack.callback(group.write, "cgroup.procs", os.getpid())
                group.write("cgroup.subtree_control", "+memory")
                stack.callback(group.write, "cgroup.subtree_control", "-memory")
            with group.child("trial") as trial:
                trial.limit(1 << 30)
        except OSError as error:
            raise Unavailable(f"cannot create a memory cgroup: {error}") from error
        yield group
