"""Checks the chart's leader Service, and runs its sidecar with a mock of curl. helm-test.sh runs it."""

import json
import os
import subprocess
import unittest

from helm_test import EVERYTHING, first, pod, render

# Each word of STEPS lasts for one check: whether the node leads or is down, and `:denied` if the API fails.
MOCKS = """
cat() { echo token; }
curl() {
  step=${STEPS%% *}
  case "$*" in
    --fail*/health/leader) [ "${step%:*}" = true ] ;;
    *PATCH*/namespaces/apps/pods/cache-hypercache-1)
      read -r header && [ "$header" = "Authorization: Bearer token" ] && [ "${step#*:}" != denied ] || return 22
      while [ "$1" != --data ]; do shift; done
      echo "$2" ;;
    *) return 1 ;;
  esac
}
sleep() { echo checked; STEPS=${STEPS#* }; [ -n "$STEPS" ] || exit 0; }
"""


class LeaderService(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.releases = [render("--set", "service.leader=true"), render(*EVERYTHING)]

    def check(self, steps: str, expected: str, patches: int) -> None:
        """`expected` has a 1 for each step after which the Service selects the pod."""
        for objects in self.releases:
            services = {one["metadata"]["name"]: one["spec"] for one in objects if one["kind"] == "Service"}
            selector = services["cache-hypercache-leader"]["selector"]
            *shell, script = pod(objects)["spec"]["containers"][1]["command"]
            variables = {**os.environ, "POD_NAMESPACE": "apps", "POD_NAME": "cache-hypercache-1", "STEPS": f"{steps} "}
            output = subprocess.check_output([*shell, MOCKS + script], env=variables, text=True, timeout=120)
            labels, selected = dict(pod(objects)["metadata"]["labels"]), ""
            for line in output.splitlines():
                if line.startswith("{"):
                    labels |= json.loads(line)["metadata"]["labels"]
                elif line == "checked":
                    selected += str(int(selector.items() <= labels.items()))
            self.assertEqual((selected, output.count("metadata")), (expected, patches))

    def test_the_service_follows_a_failover_and_a_failback(self) -> None:
        self.check("false false true true false false false false true", "001111001", patches=4)

    def test_a_node_that_stays_down_leaves_the_service(self) -> None:
        self.check("true down true down down down", "111110", patches=2)

    def test_a_failed_patch_is_repeated(self) -> None:
        self.check("false true:denied true:denied true true", "00011", patches=2)

    def test_only_the_sidecar_has_a_token_and_only_for_the_pods_of_the_release(self) -> None:
        for objects in self.releases:
            spec, (rule,) = pod(objects)["spec"], first(objects, "Role")["rules"]
            names = [f"cache-hypercache-{at}" for at in range(first(objects, "StatefulSet")["spec"]["replicas"])]
            self.assertEqual((rule["verbs"], rule["resourceNames"]), (["patch"], names))
            account = first(objects, "ServiceAccount")["metadata"]["name"]
            subject = first(objects, "RoleBinding")["subjects"][0]["name"]
            self.assertEqual((spec["serviceAccountName"], subject), (account, account))
            server, sidecar = ({mount["name"] for mount in one["volumeMounts"]} for one in spec["containers"])
            self.assertEqual(("api" in server, "api" in sidecar, "secrets" in sidecar), (False, True, False))
            self.assertLessEqual(sidecar, {volume["name"] for volume in spec["volumes"]})


if __name__ == "__main__":
    unittest.main()
