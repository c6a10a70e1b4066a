"""Checks with a Docker Engine when Compose builds the image, which layers it reuses, and which containers it recreates.

Runs the real Dockerfile and Compose files in a copy of the checkout, under a project and an image name of its own.
Cargo is a mock, whose programs print a random mark for each time that it ran, and then wait.
"""

import json
import os
import pathlib
import shutil
import subprocess
import tempfile
import unittest

from compose_test import ROOT, without_settings

NODES = ["node-1", "node-2", "node-3"]
# The Lua build and the patched crates are built in the layer of the dependencies.
DEPENDENCIES = {"lua", "lru"}
CARGO = r"""#!/bin/sh
mkdir -p target/release
cat /proc/sys/kernel/random/uuid >>target/marks
printf '#!/bin/sh\necho %s %s\n[ "$1" = marks ] || exec sleep 600\n' "$(xargs <target/marks)" "$BUILD_COMMIT" |
  tee target/release/hypercache >target/release/loadgen
"""
OVERRIDE = "services:\n" + "".join(
    f"""  {node}:
    ports: !reset []
    network_mode: none
    stop_signal: SIGKILL
    healthcheck: {{ test: [CMD, "true"], interval: 1s }}
"""
    for node in NODES
)


class Rebuild(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        name = f"hypercache-rebuild-{os.getpid()}"
        self.image, self.prebuilt = f"{name}:local", f"{name}:prebuilt"
        # As in start-system.sh; see docs/upgrading.md.
        self.environment = {"COMPOSE_PROJECT_NAME": name, "BUILD_COMMIT": "", "BUILDX_NO_DEFAULT_ATTESTATIONS": "1"}
        for directory in (".cargo", "configs", "deploy/docker", "hypercache", "loadgen"):
            shutil.copytree(ROOT / directory, self.root / directory, ignore=shutil.ignore_patterns("target", "fuzz"))
        for file in [*ROOT.glob("Cargo.*"), *ROOT.glob("docker-compose*.yml"), ROOT / ".dockerignore"]:
            (self.root / file.name).write_text(file.read_text().replace("hypercache:local", self.image))
        (self.root / "docker-compose.override.yml").write_text(OVERRIDE + "  loadgen: { network_mode: none }\n")
        (self.root / "deploy/docker/cargo").write_text(CARGO)
        (self.root / "deploy/docker/cargo").chmod(0o755)
        before, after = (ROOT / "Dockerfile").read_text().split(" AS build\n")
        mock = "COPY deploy/docker/cargo /mock/\nENV PATH=/mock:$PATH\n"
        (self.root / "Dockerfile").write_text(f"{before} AS build\n{mock}{after}")
        self.run_command("git", "init", "--quiet")
        self.addCleanup(self.remove, name)

    def remove(self, project):
        self.compose("--profile", "load", "down", "--volumes")
        label = f"label=com.docker.compose.project={project}"
        if images := set(self.run_command("docker", "images", "--quiet", "--filter", label).split()):
            self.run_command("docker", "image", "rm", "--force", *images)

    def run_command(self, *command, **variables):
        environment = without_settings() | self.environment | variables
        result = subprocess.run(command, cwd=self.root, env=environment, capture_output=True, text=True, timeout=600)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        return result.stdout.strip()

    def compose(self, *arguments, **variables):
        return self.run_command("docker", "compose", *arguments, **variables)

    def commit(self):
        """Only the commit's name matters, so it has no files."""
        options = ["-c", "user.name=Test", "-c", "user.email=test@example.com", "-c", "commit.gpgSign=false"]
        self.run_command("git", *options, "commit", "--quiet", "--allow-empty", "--message", str(self.root))
        return self.run_command("git", "rev-parse", "--short=7", "HEAD")

    def change_sources(self):
        """Changes and adds a Rust file in every package, except those that count as dependencies."""
        for manifest in self.root.rglob("Cargo.toml"):
            if manifest.parent != self.root and manifest.parent.name not in DEPENDENCIES:
                for file in [next(manifest.parent.glob("src/*.rs")), manifest.parent / "src/added.rs"]:
                    with file.open("a") as source:
                        source.write(f"// {self.root}\n")

    def up(self, *options, services=NODES, **variables):
        """Returns the IDs of the containers, after checking that they have one image."""
        self.compose("--profile", "load", "up", "--detach", *options, *services, **variables)
        identifiers = self.compose("ps", "--all", "--quiet", *services).split()
        containers = json.loads(self.run_command("docker", "inspect", *identifiers))
        self.assertEqual((len(containers), len({one["Image"] for one in containers})), (len(services), 1))
        return set(identifiers)

    def marks(self):
        """Returns what node-3 runs: the marks of the dependencies, the libraries and the programs, and the commit."""
        return self.compose("exec", "-T", "node-3", "hypercache", "marks").split()

    def test_an_image_follows_the_checkout(self):
        commit = self.commit()
        containers, first = self.up(), self.marks()
        self.assertEqual(first[3], commit)

        with self.subTest("an unchanged checkout keeps its containers"):
            self.run_command("git", "pack-refs", "--all")
            self.assertEqual(self.up(), containers)
            self.assertEqual(self.up("--build", BUILD_COMMIT=commit), containers)

        self.change_sources()
        commit = self.commit()
        with self.subTest("the commands of the scripts build nothing"):
            image = self.run_command("docker", "images", "--quiet", self.image)
            self.assertEqual(self.up("--no-build"), containers)
            self.compose("create", "--no-recreate", "--no-build", *NODES)
            self.compose("restart", "node-1")
            self.compose("run", "--rm", "-T", "--no-deps", "loadgen", "marks")
            self.assertEqual(self.run_command("docker", "images", "--quiet", self.image), image)

        with self.subTest("a prebuilt image is used and never overwritten"):
            self.run_command("docker", "tag", self.image, self.prebuilt)
            self.up("--build", PREBUILT_IMAGE=self.prebuilt)
            self.assertEqual(self.marks(), first)

        with self.subTest("new sources reach every service, and reuse the dependencies"):
            self.up(services=[*NODES, "loadgen"])
            second = self.marks()
            self.assertEqual([old == new for old, new in zip(first, second, strict=True)], [True, False, False, False])
            self.assertEqual(second[3], commit)

        with self.subTest("another commit alone reuses the libraries"):
            self.up(BUILD_COMMIT="abcdef0")
            third = self.marks()
            self.assertEqual((third[:2], third[3]), (second[:2], "abcdef0"))

        with self.subTest("a checkout without Git has no commit"):
            shutil.rmtree(self.root / ".git")
            self.up()
            self.assertEqual(len(self.marks()), 3)


if __name__ == "__main__":
    unittest.main()
