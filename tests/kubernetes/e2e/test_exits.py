"""The harness notices a program that panics or exits unasked."""

import pytest

from harness.waiting import eventually


@pytest.mark.parametrize("container,command,variables,is_crash", [
    ("broker", ["/ottla", "broker", "--set", "no.such.setting=1"], [], False),
    ("operator", ["/ottla-operator"], [{"name": "OTTLA_TEST_PANIC", "value": "1"}], True),
    ("other", ["/ottla", "--version"], [{"name": "OTTLA_TEST_PANIC", "value": "1"}], True),
], ids=["error", "operator-panic", "command-panic"])
def test_an_unasked_exit_is_noticed(namespace, image, name, exits, container, command, variables, is_crash):
    namespace.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {
        "restartPolicy": "Never", "enableServiceLinks": False,
        "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [{"name": container, "image": image, "command": command, "env": variables,
                        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}}]}})
    try:
        (found,) = eventually(exits.take)
        assert (found.pod, found.is_crash) == (name, is_crash), found
    finally:
        namespace.delete("pod", name, wait=False)
