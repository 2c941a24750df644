"""Runs the programs under test."""

import os
import subprocess
from pathlib import Path


def path(program: str) -> Path:
    ottla = Path(os.environ["OTTLA_BIN"])
    return ottla if program == "ottla" else ottla.with_name(program)


def run(program: str, *arguments: object, **environment: str) -> subprocess.CompletedProcess[str]:
    """Runs to the end with only the given variables, because both programs read settings from theirs."""
    command = [path(program), *map(str, arguments)]
    return subprocess.run(
        [str(part) for part in command], env=environment, input="", capture_output=True, text=True, timeout=60
    )
