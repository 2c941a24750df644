"""A thin wrapper around kubectl."""

import contextlib
import json
import subprocess
import time

from . import api
from .api import NotFound, Refused
from .waiting import eventually

# The names of the namespaces that this process has created.
CREATED = set()


def kubectl(*args, stdin=None, timeout=60):
    """Runs kubectl and returns what it prints."""
    if isinstance(stdin, (dict, list)):
        items = stdin if isinstance(stdin, list) else [stdin]
        stdin = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    done = subprocess.run(["kubectl", *args], input=stdin, capture_output=True, text=True, timeout=timeout)
    if done.returncode:
        raise Refused(done.stderr.strip() or done.stdout.strip())
    return done.stdout


class Namespace:
    """Runs kubectl commands in one namespace."""

    def __init__(self, name):
        self.name = name

    def run(self, *args, **options):
        return kubectl("-n", self.name, *args, **options)

    def create(self):
        """Creates the namespace with the restricted Pod Security Standard."""
        CREATED.add(self.name)
        kubectl("apply", "-f", "-", stdin={
            "apiVersion": "v1", "kind": "Namespace",
            "metadata": {"name": self.name, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})

    def wipe(self):
        """Deletes the namespace, by force after 20 seconds. Without an operator, brokers wait for each other
        and Topics, Users, Groups and Mirrors keep their finalizers."""
        try:
            self.destroy(20)
        except AssertionError:
            self.run("delete", "pods", "--all", "--force", "--grace-period=0", timeout=120)
            kinds = ("topics", "users", "groups.ottla.dev", "mirrors.ottla.dev")
            held = [item for kind in kinds for item in self.find_all(kind) if item["metadata"].get("finalizers")]
            for item in held:
                item["metadata"]["finalizers"] = []
            if held:
                self.run("replace", "-f", "-", stdin=held, timeout=240)
            self.destroy()

    def destroy(self, timeout=180):
        """Deletes the namespace and waits for the deletion to complete.

        If no pod has disappeared within five seconds, Kubernetes looks at the namespace again only after half of
        the pods' grace period, or when the namespace changes. An annotation therefore changes it at every poll."""

        def is_deleted():
            with contextlib.suppress(Refused):
                kubectl("annotate", "namespace", self.name, "--overwrite", f"polled-at={time.time()}")
            return not kubectl("get", "namespace", self.name, "--ignore-not-found")

        kubectl("delete", "namespace", self.name, "--ignore-not-found", "--wait=false")
        eventually(is_deleted, timeout, pause=1, what=f"the namespace {self.name} is deleted")

    def get(self, kind, name=None, selector=None):
        """Returns the named object, or a list if no name is given."""
        if kind in api.RESOURCES:
            answer = json.loads(api.read(api.path_of(self.name, kind, name), labelSelector=selector))
        else:
            args = ["get", kind, "-o", "json"]
            args += [name] if name else []
            args += ["-l", selector] if selector else []
            answer = json.loads(self.run(*args))
        return answer if name else answer["items"]

    def find(self, kind, name):
        """Returns the object, or None if it does not exist."""
        with contextlib.suppress(NotFound):
            return json.loads(api.read(api.path_of(self.name, kind, name)))

    def find_all(self, kind):
        """Lists the objects of a kind whose CRD may not be installed."""
        try:
            return self.get(kind)
        except Refused:
            return []

    def apply(self, objects, *args):
        """Applies a dict, a list of dicts, or a YAML string."""
        return self.run("apply", "-f", "-", *args, stdin=objects, timeout=180)

    @contextlib.contextmanager
    def having(self, objects):
        """The objects exist for the duration of the block."""
        self.apply(objects)
        try:
            yield
        finally:
            self.run("delete", "-f", "-", "--ignore-not-found", stdin=objects)

    def patch(self, kind, name, change, *args):
        return self.run("patch", kind, name, "--type=merge", "-p", json.dumps(change), *args)

    def delete(self, kind, *names, wait=True, timeout=120):
        self.run("delete", kind, *names, "--ignore-not-found", f"--wait={str(wait).lower()}", f"--timeout={timeout}s",
                 timeout=timeout + 10)

    def delete_all(self, kind, selector):
        """Deletes a collection in one request, because `kubectl delete` is limited to five objects per
        second."""
        self.run("delete", "--raw", f"/apis/ottla.dev/v1/namespaces/{self.name}/{kind}?labelSelector={selector}")

    def events(self, kind, name):
        """Reasons and messages of an object's events."""
        selector = f"involvedObject.kind={kind},involvedObject.name={name}"
        items = json.loads(self.run("get", "events", "--field-selector", selector, "-o", "json"))["items"]
        return [(item.get("reason"), item.get("message") or item.get("note")) for item in items]


def condition(item, kind):
    """(status, reason, message) of a condition; statuses of an earlier generation count as Unknown."""
    generation = item["metadata"].get("generation")
    for entry in item.get("status", {}).get("conditions", []):
        if entry["type"] == kind:
            is_old = entry.get("observedGeneration", generation) != generation
            return ("Unknown" if is_old else entry["status"]), entry.get("reason"), entry.get("message", "")
    return "Unknown", None, ""


def is_ready(item):
    """True if the resource is Ready at its current generation."""
    return condition(item, "Ready")[0] == "True"


def pod_is_ready(pod):
    """True if the pod is ready and not terminating."""
    return condition(pod, "Ready")[0] == "True" and "deletionTimestamp" not in pod["metadata"]


def seconds(since):
    """Seconds since a time.monotonic()."""
    return time.monotonic() - since
