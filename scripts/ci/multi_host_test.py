"""Follows docs/multi-host.md on three machines, each a network namespace with an overlay of this file system.

Usage: multi_host_test.py PACKAGE EMPTY_DIRECTORY

scripts/test.sh deploy-test runs it as root, in private network, mount and PID namespaces. The page's commands run as
the user nobody unless they use sudo. This script stands in for sudo, the editor and systemd.
"""

import functools
import pathlib
import re
import shutil
import subprocess
import sys

from documents_test import ROOT, blocks
from harness.wait import wait_until

PAGE = blocks((ROOT / "docs/multi-host.md").read_text())
CREATE, INSTALL, CHECK, UPGRADE = (block.lines for block in PAGE if block.kind == "sh")
CONFIG = next(block.text for block in PAGE if block.kind == "yaml")
SERVICE = re.search(r"ExecStart=(.*)", (ROOT / "deploy/systemd/hypercache.service").read_text())[1]
NUMBERS = (1, 2, 3)
wait = functools.partial(wait_until, limit=120, interval=0.2)


def sh(script, **options):
    subprocess.run(["sh", "-euc", script], check=True, **options)


class Machine:
    def __init__(self, number, files):
        self.name, self.service = f"cache-{number}", None
        self.root = files.parent / self.name / "root"
        self.root.mkdir(parents=True)
        sh(f"""mkdir changes work
            mount -t overlay overlay -o lowerdir=/,upperdir=changes,workdir=work root
            mount -t tmpfs tmpfs root/run; mount --rbind /dev root/dev; mount -t proc proc root/proc
            cp -a {files} root/operator
            ip netns add {self.name}
            ip link add {self.name} master switch up type veth peer name eth0 netns {self.name}
            ip -n {self.name} address add 10.99.0.{number}/24 dev eth0
            ip -n {self.name} link set eth0 up; ip -n {self.name} link set lo up""", cwd=self.root.parent)
        hosts = "".join(f"10.99.0.{other} cache-{other}.example.net\n" for other in NUMBERS)
        (self.root / "etc/hosts").write_text(f"127.0.0.1 localhost\n{hosts}")

    def command(self, user, line):
        enter = ["nsenter", f"--net=/run/netns/{self.name}", "chroot", self.root]
        become = ["setpriv", f"--reuid={user}", f"--regid={'nogroup' if user == 'nobody' else user}", "--clear-groups"]
        return [*enter, *become, "env", "-i", "-C", "/operator", "PATH=/usr/sbin:/usr/bin", "sh", "-c", f"exec {line}"]

    def run(self, user, line):
        return subprocess.run(self.command(user, line), capture_output=True, text=True, timeout=120)

    def restart(self):
        if self.service:
            self.service.terminate()
            self.service.wait(60)
        self.service = subprocess.Popen(self.command("hypercache", SERVICE), stdout=subprocess.DEVNULL)

    def try_line(self, line):
        sudo = re.match(r"sudo (?:-u (\w+) )?", line)
        user, line = (sudo[1] or "root", line[sudo.end():]) if sudo else ("nobody", line)
        return self.run(user, line.replace("apt install", "dpkg --install"))

    def follow(self, line):
        if line.startswith("sudoedit "):
            # The test machine may have less memory than the page assumes.
            config = re.sub(r"(id|host): cache-1", rf"\1: {self.name}", CONFIG).replace("8GB", "100MB")
            (self.root / line.split()[1].lstrip("/")).write_text(config)
        elif line == "sudo systemctl restart hypercache":
            self.restart()
        elif "cluster status" in line:
            wait(lambda: self.try_line(line).stdout.count(" up ") == len(NUMBERS), f"{line} shows all nodes")
        else:
            result = self.try_line(line)
            assert result.returncode == 0, f"{self.name}: {line}\n{result.stdout}{result.stderr}"
            if "apt install" in line:
                # The package starts the service, at first with its own configuration.
                self.restart()
                wait(lambda: self.run("nobody", "hypercache healthcheck").returncode == 0, "the node is ready")


def main(package, directory):
    sh(f"mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs {directory}; ip link add switch up type bridge")
    files = pathlib.Path(directory) / "files"
    files.mkdir()
    files.chmod(0o755)
    # The page names the package of amd64.
    shutil.copy(package, files / re.sub(r"_\w+\.deb$", "_amd64.deb", pathlib.Path(package).name))
    assert CREATE[0] == "scripts/debian-package.sh"
    sh("\n".join(CREATE[1:]), cwd=files)
    machines = [Machine(number, files) for number in NUMBERS]
    for lines in (INSTALL, CHECK, UPGRADE):
        for machine in machines:
            for line in lines:
                machine.follow(line)
    print("the steps of docs/multi-host.md form and upgrade a cluster")


if __name__ == "__main__":
    main(*sys.argv[1:])
