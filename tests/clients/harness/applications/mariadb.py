"""A MariaDB server with a binary log, and a ledger of the changes to one database."""

import getpass
import os
import shutil
from typing import NamedTuple

from ..brokers import free_ports
from ..tools import run
from .servers import DEADLINE_SECONDS

DATABASE = "shop"
USER = "debezium"
PASSWORD = "password-of-debezium"


class Change(NamedTuple):
    """A changed row. The operation is Debezium's: c, u, d, or r for a row of a snapshot."""

    operation: str
    before: dict | None
    after: dict | None


class MariaDb:
    """Each table has the primary key `id` and integer columns. Statements take effect at the next `flush`."""

    def __init__(self, server):
        self.server = server
        [self.port] = free_ports(1)
        # The ledger has the Changes of each table, and the DDL statements of all.
        self.changes = {}
        self.ddl = []
        self._columns = {}
        self._rows = {}
        self._pending = []

    def start(self):
        program = shutil.which("mariadbd", path=f"{os.environ['PATH']}:/usr/sbin")
        assert program, "MariaDB is missing; `tests/run --install registry` installs it"
        options = ["--no-defaults", f"--datadir={self.server.folder}/data", f"--user={getpass.getuser()}"]
        options += ["--innodb-log-file-size=8M", "--skip-name-resolve"]
        run(["mariadb-install-db", *options, "--skip-test-db"], timeout=DEADLINE_SECONDS)
        account = self.server.folder / "account.sql"
        account.write_text(f"GRANT ALL ON *.* TO '{USER}'@'127.0.0.1' IDENTIFIED BY '{PASSWORD}';\n")
        listeners = ["--bind-address=127.0.0.1", f"--port={self.port}", "--socket=mariadb.sock"]
        binary_log = ["--log-bin=binlog", "--binlog-format=ROW", "--server-id=1"]
        self.server.start([program, *options, *listeners, *binary_log, f"--init-file={account}"])
        self.server.wait_until(lambda: self._execute("SELECT 1"))
        self._execute(f"CREATE DATABASE {DATABASE}")

    def _execute(self, *statements):
        login = ["--host=127.0.0.1", f"--port={self.port}", f"--user={USER}", f"--password={PASSWORD}"]
        return run(["mariadb", "--no-defaults", *login, "--batch"], stdin=";\n".join(statements))

    def flush(self):
        self._execute(f"USE {DATABASE}", *self._pending)
        self._pending.clear()

    def expect_snapshot(self):
        """Replaces the ledger by the current rows."""
        self.ddl.clear()
        for table, rows in self._rows.items():
            self.changes[table] = [Change("r", None, row) for row in rows.values()]

    def _define(self, statement):
        self._pending.append(statement)
        self.ddl.append(statement)

    def create_table(self, table):
        self._define(f"CREATE TABLE {table} (id INT PRIMARY KEY, amount INT)")
        self._columns[table] = ["amount"]
        self._rows[table] = {}
        self.changes[table] = []

    def add_column(self, table, column):
        """Shifts the other columns, so that only the right schema decodes a row of the binary log."""
        self._define(f"ALTER TABLE {table} ADD COLUMN {column} INT AFTER id")
        self._columns[table].append(column)
        self._rows[table] = {key: row | {column: None} for key, row in self._rows[table].items()}

    def insert(self, table, key):
        row = {column: key + index for index, column in enumerate(["id", *self._columns[table]])}
        self._pending.append(f"INSERT INTO {table} ({', '.join(row)}) VALUES {tuple(row.values())}")
        self._rows[table][key] = row
        self.changes[table].append(Change("c", None, row))

    def update(self, table, key):
        before = self._rows[table][key]
        after = before | {"amount": before["amount"] + 1}
        self._pending.append(f"UPDATE {table} SET amount = amount + 1 WHERE id = {key}")
        self._rows[table][key] = after
        self.changes[table].append(Change("u", before, after))

    def delete(self, table, key):
        self._pending.append(f"DELETE FROM {table} WHERE id = {key}")
        self.changes[table].append(Change("d", self._rows[table].pop(key), None))
