"""Runs the cluster of a shop with light traffic, until it is interrupted. Start it with `tests/run console-demo`."""

import contextlib
import signal
import time

from support.nodes import PASSWORD
from support.shop import USERS, open_shop


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with contextlib.suppress(KeyboardInterrupt), open_shop(backlog=120) as shop:
        print("Console:  ", *(node.url for node in shop.cluster.nodes))
        print("Bootstrap:", shop.cluster.bootstrap)
        print(f"Log in as admin (or {', '.join(USERS)}) with the password {PASSWORD}", flush=True)
        while True:
            time.sleep(1 - time.time() % 1)
            shop.trade()


if __name__ == "__main__":
    main()
