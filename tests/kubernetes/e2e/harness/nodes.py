"""Fault injection for nodes and the API server, which needs the provisioning script OTTLA_TEST_KUBE."""

import os
import signal
import subprocess
from pathlib import Path

from .kubectl import kubectl

# The nodes that this process has stopped at any time.
EVER_STOPPED = set()


class Nodes:
    """Injects faults and tracks them, so that `restore` can undo them."""

    def __init__(self):
        self._script = os.environ.get("OTTLA_TEST_KUBE")
        self._stopped = set()
        self._cordoned = set()
        self._frozen = None

    @staticmethod
    def available():
        """Whether nodes can be stopped here."""
        return bool(os.environ.get("OTTLA_TEST_KUBE"))

    def _run(self, *args, timeout=120):
        subprocess.run([self._script, *args], check=True, timeout=timeout, stdout=subprocess.DEVNULL)

    def stop(self, node):
        """Kills the node and all its pods."""
        self._stopped.add(node)
        EVER_STOPPED.add(node)
        self._run("node-stop", node.removeprefix("node"))

    def start(self, node):
        number = node.removeprefix("node")
        try:
            self._run("node-start", number, timeout=45)
        except subprocess.TimeoutExpired:
            # A kubelet exits if containerd is still loading its containers, and no service manager restarts it.
            self._run("node-stop", number)
            self._run("node-start", number)
        self._stopped.discard(node)

    def drain(self, node, timeout=120):
        """Evicts all pods from the node, except the load generator."""
        self._cordoned.add(node)
        return kubectl("drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--pod-selector=!ottla-test",
                       f"--timeout={timeout}s", timeout=timeout + 10)

    def uncordon(self, node):
        kubectl("uncordon", node)
        self._cordoned.discard(node)

    def freeze_api_server(self):
        """Suspends the API server, so that requests hang."""
        self._frozen = int(Path(os.environ.get("KUBE_DIR", "/tmp/kube"), "apiserver.pid").read_text())
        os.kill(self._frozen, signal.SIGSTOP)

    def thaw_api_server(self):
        if self._frozen:
            os.kill(self._frozen, signal.SIGCONT)
        self._frozen = None

    def restore(self):
        """Undoes all injected faults."""
        self.thaw_api_server()
        for node in list(self._stopped):
            self.start(node)
        for node in list(self._cordoned):
            self.uncordon(node)
