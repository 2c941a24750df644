"""Each linter rejects a new file with a defect, and leaves the exempt files alone."""

import subprocess
import sys
from pathlib import Path

import pytest

UNTYPED = "def double(number):\n    return 2 * number\n"
UNQUOTED = "#!/bin/sh\nrm $1\n"


@pytest.fixture
def lint(tmp_path):
    def run(name, text):
        subprocess.run(["git", "init", "-q", tmp_path], check=True)
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
        command = [sys.executable, Path(__file__).with_name("lint.py")]
        return subprocess.run(command, cwd=tmp_path, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    return run


@pytest.mark.parametrize("name,text,finding", [
    ("tests/test_new.py", "import os\n", "imported but unused"),
    ("bench/script", "#!/usr/bin/env python3\nimport os\n", "imported but unused"),
    ("bench/new.py", UNTYPED, "no-untyped-def"),
    ("bench/new.py", "count: int = 'one'\n", "assignment"),
    ("tests/new.sh", UNQUOTED, "SC2086"),
    ("packaging/new", UNQUOTED, "SC2086"),
    ("broker/new.js", "const unused = 1;\n", "no-unused-vars"),
    ("broker/new.js", "document.querySelector('p').remove();\n", "possibly 'null'"),
    ("tests/new.go", "package main\nfunc main( ) {}\n", "+func main() {}"),
    ("tests/New.java", "class New { java.util.List items; }\n", "rawtypes"),
    ("bench/new.c", "int one(int unused) { return 1; }\n", "unused-parameter"),
])
def test_a_defect_in_a_new_file_is_found(lint, name, text, finding):
    done = lint(name, text)
    assert done.returncode == 1 and finding in done.stdout, done.stdout


@pytest.mark.parametrize("name,text", [
    ("tests/test_new.py", UNTYPED),
    ("bench/driver/proc.py", "import os\n"),
    ("tests/run", UNQUOTED),
])
def test_older_files_and_the_types_of_tests_are_not_checked(lint, name, text):
    done = lint(name, text)
    assert done.returncode == 0, done.stdout
