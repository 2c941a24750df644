"""Runs the `ottla` command as a shell does, with bytes for input and output, and reads its help."""

import contextlib
import functools
import os
import pty
import re
import signal
import subprocess
import tty
from pathlib import Path

from .brokers import Ottla, clean_environment, die_with_parent


class Shell:
    """Runs lines of bash in `folder`. `ottla` is the binary under test, and connects to `bootstrap`."""

    def __init__(self, folder, bootstrap):
        self.folder = folder
        (folder / "bin").mkdir()
        (folder / "bin" / "ottla").symlink_to(Path(Ottla.binary()).resolve())
        self.environment = {
            **clean_environment(),
            "PATH": f"{folder}/bin:{os.environ['PATH']}",
            "OTTLA_BOOTSTRAP": bootstrap,
            "XDG_CONFIG_HOME": str(folder / "config"),
        }
        if properties := os.environ.get("TEST_CLIENT_PROPERTIES"):
            self.environment["OTTLA_COMMAND_CONFIG"] = properties

    @contextlib.contextmanager
    def start(self, line, **streams):
        """Yields the process, which leads a process group of its own."""
        streams = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **streams}
        with subprocess.Popen(
            ["bash", "-o", "pipefail", "-c", line],
            cwd=self.folder,
            env=self.environment,
            bufsize=0,
            start_new_session=True,
            preexec_fn=die_with_parent,
            **streams,
        ) as process:
            try:
                yield process
            finally:
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGKILL)

    def __call__(self, line, stdin=b"", status=0, **streams):
        """Checks the exit code. Returns stdout, or stderr if a failure is expected."""
        with self.start(line, **streams) as process:
            output, errors = process.communicate(stdin, timeout=90)
        assert process.returncode == status, f"`{line}` exited with {process.returncode}: {errors}"
        return errors if status else output

    @contextlib.contextmanager
    def on_terminal(self, line):
        """Yields the process, and a function that returns all that the terminal has received."""
        screen, device = pty.openpty()
        tty.setraw(device)
        os.set_blocking(screen, False)
        received = bytearray()

        def read():
            with contextlib.suppress(BlockingIOError):
                while True:
                    received.extend(os.read(screen, 1 << 16))
            return bytes(received)

        try:
            with self.start(line, stdout=device, stderr=device) as process:
                yield process, read
        finally:
            os.close(screen)
            os.close(device)


@functools.cache
def help_pages(command="ottla"):
    """Maps a command and each command below it to its `--help`."""
    words = [Ottla.binary(), *command.split()[1:], "--help"]
    environment = {**clean_environment(), "COLUMNS": "110"}
    text = subprocess.run(words, input="", capture_output=True, text=True, env=environment, check=True).stdout
    pages = {command: text}
    for name in re.findall(r"^  (\S+)", section(text, "Commands"), re.MULTILINE):
        if name != "help":
            pages |= help_pages(f"{command} {name}")
    return pages


def section(text, heading):
    """The indented lines below each heading that matches."""
    return "".join(re.findall(rf"^(?:{heading}):\n((?: .*\n)*)", text, re.MULTILINE))
