#!/usr/bin/env python3
"""Checks the width and the links of Markdown, and the references to the manual in all files.

Arguments limit the check to some paths.
"""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

MAX_COLUMNS = 110
RELATIVE_LINK = re.compile(r"\]\((?!\w+:)([^)#\s]*)#?([^)\s]*)")
# Messages, alerts and comments name a page by its path in the repository.
REFERENCE = re.compile(r"\b(docs/[\w/-]+\.md)(?:#([\w-]+))?")

# The number of a line, and what is wrong with that line.
Problem = tuple[int, str]


def anchors(page: Path) -> set[str]:
    text = re.sub(r"```.*?```", "", page.read_text(), flags=re.DOTALL)
    titles = re.findall(r"^#+ (.*)", text, re.MULTILINE)
    return {re.sub(r"[^\w -]", "", title).lower().replace(" ", "-") for title in titles}


def link_problems(number: int, page: Path, anchor: str) -> Iterator[Problem]:
    if not page.exists():
        yield number, f"the link to {page} is broken"
    elif anchor and page.suffix == ".md" and anchor not in anchors(page):
        yield number, f"{page.name} has no heading for #{anchor}"


def markdown_problems(path: Path, text: str) -> Iterator[Problem]:
    is_code = False
    for number, line in enumerate(text.splitlines(), 1):
        is_code ^= line.lstrip().startswith("```")
        if is_code:
            continue
        if len(line) > MAX_COLUMNS and not line.lstrip().startswith("|") and " " in line.strip():
            yield number, f"the line is wider than {MAX_COLUMNS} columns"
        for target, anchor in RELATIVE_LINK.findall(line):
            yield from link_problems(number, path.parent / target if target else path, anchor)


def reference_problems(text: str) -> Iterator[Problem]:
    for reference in REFERENCE.finditer(text):
        number = text.count("\n", 0, reference.start()) + 1
        yield from link_problems(number, Path(reference[1]), reference[2] or "")


def main(paths: list[str]) -> bool:
    listed = subprocess.run(["git", "ls-files", "--", *paths], check=True, capture_output=True, text=True)
    files = [Path(name) for name in listed.stdout.splitlines() if Path(name).is_file()]
    count = 0
    for path in files:
        text = path.read_text(errors="replace")
        problems = set(reference_problems(text))
        if path.suffix == ".md":
            problems.update(markdown_problems(path, text))
        for number, problem in sorted(problems):
            print(f"{path}:{number}: {problem}")
        count += len(problems)
    print(f"{len(files)} files, {count} problems")
    return count > 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
