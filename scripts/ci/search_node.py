"""Runs a search node that stores log lines as Elasticsearch does: OpenSearch, which is made of the same parts and comes as a package.

Needs Maven and a Java runtime of version 25 or later.
"""

import json
import os
import pathlib
import shutil
import subprocess
import tempfile
import urllib.error
import zipfile

from harness.api import Api
from harness.ports import free_port
from harness.process import Process
from harness.wait import wait_until

ROOT = pathlib.Path(__file__).resolve().parents[2]
TEMPLATES = ROOT / "elasticsearch"
VERSION = "3.6.0"
# The only distribution that is published as a Maven artifact. It includes the modules that the ingest pipeline needs.
ARTIFACT = f"org.opensearch.distribution.integ-test-zip:opensearch:{VERSION}:zip"
# Settings that only Elasticsearch has.
ONLY_ELASTICSEARCH = ("index.mode", "index.lifecycle.name")


class SearchNode:
    """A node that is there as long as the `with` block, with our index templates installed."""

    def __init__(self):
        self.port, self.process = free_port(), None
        self.url = f"http://127.0.0.1:{self.port}"
        self.place = tempfile.TemporaryDirectory(prefix="search-node.")
        self.folder = pathlib.Path(self.place.name)

    def __enter__(self):
        home = install(self.folder)
        settings = {
            "discovery.type": "single-node", "http.port": self.port, "transport.port": free_port(), "network.host": "127.0.0.1",
            "path.data": str(self.folder / "data"), "path.logs": str(self.folder / "logs"),
            # The disk is that of who tests.
            "cluster.routing.allocation.disk.threshold_enabled": False,
        }
        (home / "config/opensearch.yml").write_text(json.dumps(settings))
        environment = {"OPENSEARCH_JAVA_OPTS": "-Xms512m -Xmx512m", "OPENSEARCH_JAVA_HOME": java_home()}
        rights = {}
        if os.geteuid() == 0:
            # It refuses to run as root.
            subprocess.run(["chown", "-R", "nobody", self.folder], check=True)
            rights = {"user": "nobody", "group": "nogroup", "extra_groups": []}
        self.process = Process("OpenSearch", [home / "bin/opensearch"], self.folder, environment, cwd=home, **rights)
        self.process.start()
        try:
            path = "_cluster/health?wait_for_status=yellow"
            wait_until(lambda: self.ask("GET", path), "OpenSearch has started", 180, ignoring=(OSError,), meanwhile=self.process.check_running)
            self.install_templates()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.place.cleanup()

    def install_templates(self):
        """All that `elasticsearch/apply.sh` installs, as far as it is not Elasticsearch's alone. Fields without a type are refused."""
        for path in (TEMPLATES / "ingest").glob("*.json"):
            self.ask("PUT", f"_ingest/pipeline/{path.stem}", {key: value for key, value in read(path).items() if key != "_meta"})
        ours = []
        for path in (TEMPLATES / "component-templates").glob("*.json"):
            component = read(path)
            template = component["template"]
            template.pop("data_stream_options", None)
            for name in ONLY_ELASTICSEARCH:
                template.get("settings", {}).pop(name, None)
            if "mappings" in template:
                template["mappings"]["dynamic"] = "strict"
            self.ask("PUT", f"_component_template/{path.stem}", component)
            ours.append(path.stem)
        for path in (TEMPLATES / "index-templates").glob("*.json"):
            index = read(path)
            index["composed_of"] = [name for name in index["composed_of"] if name in ours]
            self.ask("PUT", f"_index_template/{path.stem}", index)

    def store(self, lines, batch=2000):
        """Stores lines where Filebeat would; returns why some were refused, each reason once."""
        faults = set()
        for start in range(0, len(lines), batch):
            body = []
            for line in lines[start : start + batch]:
                body += [{"create": {"_index": f"logs-{line['event.dataset']}-default"}}, line]
            for item in self.ask("POST", "_bulk", body)["items"]:
                if error := item["create"].get("error"):
                    faults.add(f"{error['type']}: {error['reason'].split('in document')[0]}")
        self.ask("POST", "logs-*/_refresh")
        return sorted(faults)

    def ask(self, method, path, body=None):
        """The answer in JSON. A list is sent as lines of JSON."""
        text = "".join(json.dumps(one) + "\n" for one in body) if isinstance(body, list) else json.dumps(body)
        data = None if body is None else text.encode()
        try:
            return json.loads(Api(self.url, headers={"Content-Type": "application/json"}).request(method, f"/{path}", data))
        except urllib.error.HTTPError as error:
            raise RuntimeError(f"{method} {path}: {error.read().decode()[:1000]}") from error


def read(path):
    return json.loads(path.read_text(encoding="utf-8"))


def java_home():
    return str(pathlib.Path(shutil.which("java")).resolve().parent.parent)


def install(folder):
    """Lays the distribution with its modules into `folder`; returns where it is."""
    fetch = ["mvn", "--batch-mode", "--quiet", "dependency:copy", f"-Dartifact={ARTIFACT}", f"-DoutputDirectory={folder}"]
    fetched = subprocess.run(fetch, cwd=folder, capture_output=True, text=True, check=False)
    if fetched.returncode:
        raise RuntimeError(f"cannot download OpenSearch: {fetched.stdout[-2000:]}")
    with zipfile.ZipFile(folder / f"opensearch-{VERSION}.zip") as archive:
        archive.extractall(folder)
    home = folder / f"opensearch-{VERSION}"
    for program in (home / "bin").iterdir():
        program.chmod(0o755)
    return home
