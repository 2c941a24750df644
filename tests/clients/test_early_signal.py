"""A container that is stopped while it starts."""

import os
import signal
import subprocess
from pathlib import Path

import pytest

from harness.brokers import Ottla, clean_environment

AS_PID_1 = ["unshare", "--pid", "--fork", "--kill-child"]


@pytest.mark.parametrize("stop_signal", [signal.SIGTERM, signal.SIGINT])
def test_pid_1_stops_for_a_signal_that_arrives_while_it_reads_its_settings(tmp_path, stop_signal):
    if subprocess.run([*AS_PID_1, "true"], check=False).returncode != 0:
        pytest.skip("a PID namespace cannot be created here")
    settings = tmp_path / "server.properties"
    os.mkfifo(settings)
    command = [*AS_PID_1, Ottla.binary(), "broker", "--config", settings, "--http", "none", "--console", "none"]
    with subprocess.Popen(command, env=clean_environment()) as parent:
        try:
            with settings.open("w") as pipe:
                os.kill(int(Path(f"/proc/{parent.pid}/task/{parent.pid}/children").read_text()), stop_signal)
                pipe.write(f"listeners=PLAINTEXT://127.0.0.1:0\nlog.dirs={tmp_path / 'data'}\n")
            assert parent.wait(timeout=30) == 0
        finally:
            parent.kill()
