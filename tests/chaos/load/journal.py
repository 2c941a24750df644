"""The journal in which a client records its operations and their results."""

import json
import threading
import time


class Journal:
    """A thread-safe journal file. Times are Unix seconds on the clients' clock, which no fault changes."""

    def __init__(self, path):
        self.file = open(path, "w", buffering=1, encoding="utf-8")
        self.lock = threading.Lock()

    def note(self, client, op, **fields):
        line = json.dumps({"t": round(time.time(), 4), "client": client, "op": op, **fields}, separators=(",", ":"))
        with self.lock:
            self.file.write(line + "\n")

    def close(self):
        with self.lock:
            self.file.close()
