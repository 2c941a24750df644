"""How tests/run waits for a step."""

import os
import signal
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
RUN_STEP = """
source tests/lib/running.sh
step_example() {
  sleep 600 >/dev/null 2>&1 &
  echo $! >"$LOGS/daemon"
  echo printed
  return 3
}
finish_step example
"""


def test_a_step_ends_although_its_daemon_lives_on(tmp_path):
    environment = os.environ | {"LOGS": str(tmp_path)}
    try:
        done = subprocess.run(
            ["bash", "-c", RUN_STEP], cwd=ROOT, env=environment, stdout=subprocess.PIPE, timeout=30, check=False
        )
    finally:
        os.kill(int((tmp_path / "daemon").read_text()), signal.SIGKILL)
    assert (done.returncode, done.stdout) == (3, b"printed\n")
    assert (tmp_path / "example.log").read_text() == "printed\n"
