"""Renders the Helm chart and checks the result. Requires helm, promtool 3 and PyYAML; helm-test.sh runs it."""

import base64
import concurrent.futures
import gzip
import json
import pathlib
import re
import subprocess
import tarfile
import tempfile
import tomllib
import unittest

import yaml
from helm_api import serve

ROOT = pathlib.Path(__file__).resolve().parents[2]
CHART = ROOT / "deploy/helm/hypercache"
EVERYTHING = ("--values", str(ROOT / "deploy/helm/test-values.yaml"))
# The chart generates secrets only if it can read them back.
HOME = tempfile.TemporaryDirectory()
_, CONNECTED = serve(pathlib.Path(HOME.name))
# Values that cannot work together, and a part of the error.
IMPOSSIBLE = {
    "replicas=2": "at least 3 nodes",
    "mode=standalone,replicas=3": "cannot have replicas",
    "mode=standalone,cluster.sharded=true": "need mode=cluster",
    "mode=standalone,service.leader=true": "service.leader needs mode=cluster",
    "cluster.replicationFactor=5": "must not exceed replicas",
    "auth.password=a,auth.existingSecret=b": "only one of",
    "auth.enabled=false,auth.password=a": "need auth.enabled",
    "auth.existingSecret=cache-hypercache": "would generate a Secret",
    "tls.enabled=true": "needs tls.existingSecret",
    "tls.cluster=true,tls.caKey=": "need tls.caKey",
    "tls.existingSecret=a": "need tls.enabled",
    "persistence.existingClaim=a": "needs mode=standalone",
    "backup.schedule=6h": "or neither",
    "backup.schedule=6h,backup.destination=/backups": "set backup.existingClaim",
    "backup.schedule=6h,backup.destination=s3://a": "needs backup.s3.existingSecret",
    "resources.limits.memory=512": "at least 64Mi",
    "resources.requests.memory=2G": "must not exceed resources.limits.memory",
    "config.cache.max_memory=1.5GB": "must be below",
    "resources.limits=null": "has no limit",
    "service.ports.resp=9080": "must all differ",
    "config.network.resp_addr=:6379": "config.network.resp_addr is set by the chart",
    "config.security.tls.require=none": "config.security.tls is set by the chart",
}


def load(text):
    return list(filter(None, yaml.load_all(text, getattr(yaml, "CSafeLoader", yaml.SafeLoader))))


def run(*command):
    result = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def render(*arguments, name="cache"):
    return load(run("helm", "template", name, CHART, "--namespace", "apps", *CONNECTED, *arguments))


def error(values, flags=CONNECTED):
    command = ["helm", "template", "cache", CHART, "--namespace", "apps", *flags, "--set", values]
    result = subprocess.run(command, capture_output=True, text=True, timeout=120)
    return result.stderr if result.returncode else "accepted"


def first(objects, kind):
    return next(one for one in objects if one["kind"] == kind)


def pod(objects):
    return first(objects, "StatefulSet")["spec"]["template"]


def environment(objects):
    return {one["name"]: one.get("value") or one["valueFrom"] for one in pod(objects)["spec"]["containers"][0]["env"]}


def config(objects):
    return load(first(objects, "ConfigMap")["data"]["config.yaml"])[0]


class Chart(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.default, cls.everything = render(), render(*EVERYTHING)

    def test_lint(self):
        run("helm", "lint", "--strict", CHART, *EVERYTHING)

    def test_the_chart_has_the_version_and_the_configuration_sections_of_the_server(self):
        version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
        (chart,) = load((CHART / "Chart.yaml").read_text())
        self.assertEqual((chart["version"], chart["appVersion"]), (version, version))
        schema = json.loads((CHART / "values.schema.json").read_text())
        (reference,) = load((ROOT / "configs/node1-config.yaml").read_text())
        self.assertLessEqual(set(reference), set(schema["properties"]["config"]["properties"]))

    def test_the_default_image_is_never_pulled(self):
        def image(objects):
            container = pod(objects)["spec"]["containers"][0]
            return container["image"], container["imagePullPolicy"]

        self.assertEqual(image(self.default), ("hypercache:local", "Never"))
        version = load((CHART / "Chart.yaml").read_text())[0]["appVersion"]
        self.assertEqual(image(self.everything), (f"example.test/cache/hypercache:{version}", "IfNotPresent"))

    def test_a_tag_may_be_a_number(self):
        for flag, tag in (("--set", "20261230"), ("--set-json", "20261230"), ("--set", "0"), ("--set", "1.10")):
            container = pod(render(flag, f"image.tag={tag}"))["spec"]["containers"][0]
            self.assertEqual(container["image"], f"hypercache:{tag}")

    def test_the_previous_cluster_secret_is_optional(self):
        variable = environment(render("--set", "cluster.existingSecret=mine"))["HYPERCACHE_CLUSTER_PREVIOUS_SECRET"]
        self.assertEqual(variable["secretKeyRef"], {"name": "mine", "key": "previous-cluster-secret", "optional": True})

    def test_a_misspelt_key_is_rejected_at_every_level(self):
        maps = "image auth cluster tls persistence resources resources.limits service service.ports sentinel spread"
        maps += " podDisruptionBudget zone backup backup.s3 metrics metrics.serviceMonitor metrics.prometheusRule"
        maps += " metrics.dashboards config affinity"
        keys = [f"{path}.typo{number}x" for number, path in enumerate(maps.split())] + ["replicaCount"]
        message = error(",".join(f"{key}=1" for key in keys))
        self.assertEqual([key for key in keys if key.split(".")[-1] not in message], [])

    def test_invalid_values_are_rejected(self):
        values = "mode=sentinel cluster.replicationFactor=4 resources.limits.memory=512m persistence.size=10GB"
        values += " image.repository=a:1 backup.destination=gs://a config.stores.pages.eviction=lru"
        values += " backup.schedule=daily"
        message = error(",".join(values.split()))
        names = ["mode", "replicationFactor", "memory", "size", "repository", "destination", "stores", "schedule"]
        self.assertEqual([name for name in names if name not in message], [], message)

    def test_a_null_is_the_same_as_an_empty_value(self):
        def empty(values, prefix=""):
            for key, value in values.items():
                if value in ("", {}, []):
                    yield f"{prefix}{key}=null"
                elif isinstance(value, dict):
                    yield from empty(value, f"{prefix}{key}.")

        objects = render("--set", ",".join(empty(load((CHART / "values.yaml").read_text())[0])))
        self.assertEqual(*([one for one in each if one["kind"] != "Secret"] for each in (objects, self.default)))

    def test_impossible_combinations_are_rejected(self):
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            for (values, expected), message in zip(IMPOSSIBLE.items(), pool.map(error, IMPOSSIBLE), strict=True):
                self.assertIn(expected, message, values)

    def test_releases_have_valid_names_and_select_only_their_own_pods(self):
        names = ["a" * 52 + "1", "a" * 52 + "2", "1.5", "1-5", "true"]
        releases = [self.default, *(render(name=name) for name in names)]
        taken = [(one["kind"], one["metadata"]["name"]) for objects in releases for one in objects]
        self.assertEqual(len(taken), len(set(taken)))
        for kind, name in taken:
            self.assertRegex(name, "^[a-z][-a-z0-9]*[a-z0-9]$")
            self.assertLessEqual(len(name), 52 if kind == "StatefulSet" else 63)
        for objects in releases:
            selectors = [one["spec"]["selector"] for one in objects if "spec" in one]
            for selector in (one.get("matchLabels", one) for one in selectors):
                selected = [other for other in releases if selector.items() <= pod(other)["metadata"]["labels"].items()]
                self.assertEqual(selected, [objects])

    def test_only_a_change_of_the_configuration_or_the_password_restarts_the_pods(self):
        self.assertEqual(pod(render("--set", "replicas=5,metrics.serviceMonitor.enabled=true")), pod(self.default))
        for change in ("config.cache.databases=4", "auth.password=new"):
            self.assertNotEqual(pod(render("--set", change)), pod(self.default))

    def test_a_majority_of_the_nodes_forms_the_cluster(self):
        cluster = config(render("--set", "replicas=8"))["cluster"]
        self.assertEqual((cluster["expect"], len(cluster["seeds"])), (5, 5))

    def test_without_a_connection_the_output_is_stable_or_refused(self) -> None:
        self.assertIn("set auth.existingSecret (or auth.password) and cluster.existingSecret", error("replicas=3", []))
        self.assertIn("set cluster.existingSecret", error("auth.password=a", []))
        for values in ("auth.password=a,cluster.existingSecret=b", "mode=standalone,auth.enabled=false"):
            self.assertEqual(*(run("helm", "template", "cache", CHART, "--set", values) for _ in range(2)))

    def test_values_reach_the_node(self):
        variables, settings = environment(self.everything), config(self.everything)
        host = "$(HYPERCACHE_NODE_ID).cache-hypercache-nodes.$(POD_NAMESPACE).svc.example.test"
        self.assertEqual(variables["HYPERCACHE_ANNOUNCE_CLIENT_HOST"], host)
        self.assertEqual(variables["HYPERCACHE_BACKUP_SCHEDULE"], "*/30 * * * *")
        self.assertEqual(variables["AWS_SECRET_ACCESS_KEY"]["secretKeyRef"]["name"], "bucket")
        self.assertEqual(settings["network"]["max_arguments"], 2000000)
        self.assertEqual(settings["telemetry"]["log"], {"command_log": False, "files": False})
        self.assertEqual(list(first(self.everything, "Secret")["data"]), ["cluster-secret"])
        endpoint = first(self.everything, "ServiceMonitor")["spec"]["endpoints"][0]
        self.assertEqual(endpoint["authorization"]["credentials"], {"name": "mine", "key": "redis-password"})
        self.assertEqual(endpoint["tlsConfig"]["serverName"], "cache-hypercache.apps.svc.example.test")

    def test_a_standalone_node_without_a_password_or_a_volume(self):
        backups = "backup.schedule=6h,backup.destination=/backups,backup.existingClaim=backups"
        objects = render("--set", f"mode=standalone,auth.enabled=false,persistence.enabled=false,{backups}")
        self.assertRegex(config(objects)["backup"]["name"], "^cache-hypercache-[0-9a-f]{8}$")
        self.assertEqual(sorted(one["kind"] for one in objects), ["ConfigMap", "Service", "Service", "StatefulSet"])
        self.assertNotIn("cluster", config(objects))
        self.assertNotIn("volumeClaimTemplates", first(objects, "StatefulSet")["spec"])
        self.assertIn({"name": "data", "emptyDir": {}}, pod(objects)["spec"]["volumes"])

    def test_the_rules_are_ours_with_every_selector_limited_to_the_release(self):
        files = sorted((ROOT / "prometheus/rules").glob("*.yml"))
        ours = [rule for file in files for group in load(file.read_text())[0]["groups"] for rule in group["rules"]]
        spec = first(self.everything, "PrometheusRule")["spec"]
        rendered = [rule for group in spec["groups"] for rule in group["rules"]]
        relabelings = first(self.everything, "ServiceMonitor")["spec"]["endpoints"][0]["relabelings"]
        (cluster,) = (one["replacement"] for one in relabelings if one["targetLabel"] == "cluster")
        self.assertEqual(cluster, "apps/cache-hypercache")

        def promql(command, rules, *arguments):
            query = " or ".join(f"({rule['expr']})" for rule in rules)
            return re.sub(r"\s", "", run("promtool", "--experimental", "promql", *command, query, *arguments))

        expected = promql(["label-matchers", "set"], ours, "cluster", cluster)
        self.assertEqual(promql(["format"], rendered), expected)
        for original, rule in zip(ours, rendered, strict=True):
            self.assertEqual(rule["labels"]["cluster"], cluster)
            if "alert" in rule:
                moved = "http://localhost:3000", "https://grafana.example.test"
                wanted = {name: text.replace(*moved) for name, text in original["annotations"].items()}
                self.assertEqual(rule["annotations"], wanted)

        # Another release has targets, and this one never had any.
        labels = f'alertname="AllNodesMissing",cluster="{cluster}",namespace="apps"'
        firing = 'group by (alertname, cluster, namespace) (ALERTS{alertstate="firing"})'
        test = {
            "input_series": [{"series": 'up{job="hypercache",cluster="other",node="a"}', "values": "0x5"}],
            "promql_expr_test": [
                {"expr": firing, "eval_time": "3m", "exp_samples": [{"labels": f"{{{labels}}}", "value": 1}]}
            ],
        }
        directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (directory / "rules.yml").write_text(json.dumps(spec))
        (directory / "test.yml").write_text(json.dumps({"rule_files": ["rules.yml"], "tests": [test]}))
        run("promtool", "test", "rules", directory / "test.yml")

    def test_the_dashboards_are_ours_and_fit_in_the_annotation_of_kubectl_apply(self):
        maps = [one for one in self.everything if "grafana_dashboard" in one["metadata"]["labels"]]
        rendered = {name: json.loads(text) for one in maps for name, text in one["data"].items()}
        files = (ROOT / "grafana/dashboards").glob("*.json")
        self.assertTrue(rendered == {f"hypercache-{file.name}": json.loads(file.read_text()) for file in files})
        for one in self.everything:
            self.assertLess(len(json.dumps(one)), 256 * 1024, one["metadata"]["name"])

    def test_the_package_has_no_links_and_a_release_fits_in_a_secret(self):
        directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        run("helm", "package", CHART, "--destination", directory)
        with tarfile.open(next(directory.iterdir())) as package:
            files = {member.name: package.extractfile(member).read() for member in package}
        self.assertIn("hypercache/rules/alerts.yml", files)
        # Helm stores the chart's files in base64 beside the manifest, compresses that, and encodes it again.
        release = json.dumps([[base64.b64encode(file).decode() for file in files.values()], self.everything])
        self.assertLess(len(base64.b64encode(gzip.compress(release.encode()))), 1024 * 1024 * 3 / 4)


if __name__ == "__main__":
    unittest.main()
