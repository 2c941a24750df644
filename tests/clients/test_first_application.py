"""Runs docs/start/first-application.md, with only the address replaced."""

import os
import re
import sys
from pathlib import Path

import pytest

from harness.cli import Shell

pytestmark = [pytest.mark.ottla_only("Ottla's own command"), pytest.mark.own_security("the programs use plaintext")]

PAGE = Path(__file__).parents[2] / "docs/start/first-application.md"


def test_each_command_prints_what_the_page_shows(start_broker, tmp_path):
    address = start_broker().bootstrap
    page = PAGE.read_text().replace("127.0.0.1:9092", address)
    for name, program in re.findall(r"Save this program as `(.*?)`.*?```python\n(.*?)```", page, re.DOTALL):
        (tmp_path / name).write_text(program)
    shell = Shell(tmp_path, address)
    shell.environment["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{shell.environment['PATH']}"
    [preparation] = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
    shell(preparation)
    steps = re.findall(r"^\$ (.*)\n([^$`]*)", page, re.MULTILINE)
    assert len(steps) == 4
    for command, output in steps:
        assert shell(command).decode() == output
