"""A class data archive (AppCDS) of Kafka's jars, which halves the CPU time that a JVM needs to start."""

import fcntl
import hashlib
import os
import shutil
import tempfile
from pathlib import Path

from . import brokers, tools
from .schema import libs_dir


def use() -> None:
    """Makes `tools.java_command` use the archive. The first caller creates it beside the jars."""
    # The JVM ignores an archive if it has been updated itself, or if the order or the times of the jars differ.
    inputs = [Path(shutil.which("java") or "java").resolve(), *Path(libs_dir()).iterdir()]
    key = hashlib.sha256(str([(path, path.stat().st_mtime) for path in inputs]).encode()).hexdigest()[:16]
    archive = Path(libs_dir()).parent / f"classes-{key}.jsa"
    with archive.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not archive.exists():
            _create(archive)
    tools.JVM_OPTIONS.append(f"-XX:SharedArchiveFile={archive}")


def _create(archive: Path) -> None:
    with tempfile.TemporaryDirectory(dir=archive.parent) as folder:
        classes, dumped = Path(folder, "classes.txt"), Path(folder, archive.name)
        classes.write_text("".join(dict.fromkeys(_loaded_classes(Path(folder)))))
        options = ["-XX:+UseSerialGC", f"-XX:SharedClassListFile={classes}", f"-XX:SharedArchiveFile={dumped}"]
        tools.run(["java", "-Xshare:dump", *options, "-cp", f"{libs_dir()}/*"], timeout=600)
        os.replace(dumped, archive)


def _loaded_classes(folder: Path) -> list[str]:
    """The lines of the class lists of a producer, a consumer, an admin tool and the dump tool."""
    lines: list[str] = []
    with brokers.flavour()({"group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 1}) as broker:
        command = tools.KafkaTools(broker.bootstrap).command
        for java, *arguments in [
            command("verifiable-producer", "--topic", "t", "--max-messages", 1),
            command("console-consumer", "--topic", "t", "--from-beginning", "--max-messages", 1),
            command("configs", "--describe", "--entity-type", "topics"),
            command("dump-log", "--deep-iteration", "--files", broker.data_dirs[0] / "t-0" / f"{0:020}.log"),
        ]:
            listing = folder / "loaded.txt"
            tools.run([java, f"-XX:DumpLoadedClassList={listing}", *arguments])
            # Later JDKs number the classes of each list, and the numbers of two lists would collide.
            lines += [line.split(" id: ")[0] + "\n" for line in listing.read_text().splitlines()]
    return lines
