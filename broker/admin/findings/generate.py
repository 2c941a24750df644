#!/usr/bin/env python3
"""Writes the health check's texts, the alerting rules and their runbook from the table of findings in this folder.

Each finding has its code as the key, and these fields:

  severity   `critical` and `warning` fail the health check, and `notice` does not. The alert of a notice is a warning.
  text       What is wrong. `{cluster}` and `{of_cluster}` name the cluster where the reader could mean another one.
  remedy     The next step. A finding with one gets a function for the health check, with an argument for each `{name}`.
  alert      `expr` and `for`. In its text, `{name}` is the entry of `values`, or else that label, or for `{value}` the
             value. `detail` is appended to the text.
  runbook    The alert's section of the manual. Its first paragraph also describes the alert.

With `--check`, the script changes nothing, and fails if a generated file is out of date.
"""

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import yaml

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
SUBJECTS = ["cluster", "groups", "queues", "mirrors", "disks", "tiering", "limits", "security", "operator"]
RUNBOOK = "docs/alerts.md"
NOTICE = "broker/admin/findings/generate.py writes"
MARKER = f"<!-- {NOTICE} the rest of this page. -->\n"
PLACEHOLDER = re.compile(r"\{(\w+)\}")

Finding = dict[str, Any]
Table = dict[str, Finding]


def load(subject: str) -> Table:
    table: Table = yaml.safe_load((HERE / f"{subject}.yaml").read_text())
    return table


def function(code: str, finding: Finding) -> str:
    text = finding["text"].replace("{cluster}", "the cluster").replace("{of_cluster}", "")
    names = dict.fromkeys(PLACEHOLDER.findall(text + finding["remedy"]))
    arguments = ", ".join(f"{name}: impl Display" for name in names)
    summary, remedy = (
        f"format!({json.dumps(part)})" if PLACEHOLDER.search(part) else json.dumps(part)
        for part in (text, finding["remedy"])
    )
    name = re.sub(r"(?<!^)(?=[A-Z])", "_", code).lower()
    body = f'Problem::new("{code}", Severity::{finding["severity"].title()}, {summary}, {remedy})'
    return f"pub(super) fn {name}({arguments}) -> Problem {{\n{body}\n}}\n"


def rust(table: Table) -> str:
    head = f"//! The findings of the health check. {NOTICE} this file.\n\n"
    head += "use super::problem::{Problem, Severity};\nuse std::fmt::Display;\n"
    source = "\n".join([head, *(function(code, finding) for code, finding in table.items() if "remedy" in finding)])
    rustfmt = ["rustfmt", "--edition", "2024"]
    return subprocess.run(rustfmt, input=source, cwd=ROOT, capture_output=True, text=True, check=True).stdout


def rule(code: str, finding: Finding) -> dict[str, Any]:
    alert = finding["alert"]
    cluster = "cluster {{ $labels.cluster }}"
    values = {"cluster": cluster, "of_cluster": f" of {cluster}", "value": "{{ $value }}"} | alert.get("values", {})
    summary = PLACEHOLDER.sub(lambda name: values.get(name[1], f"{{{{ $labels.{name[1]} }}}}"), finding["text"])
    paragraph = " ".join(finding["runbook"].split("\n\n")[0].split())
    description = re.sub(r"\[([^]]*)\]\([^)]*\)", r"\1", paragraph).replace("demo", "CLUSTER")
    return {
        "alert": f"Ottla{code}",
        **{key: alert[key] for key in ("expr", "for") if key in alert},
        "labels": {"severity": "critical" if finding["severity"] == "critical" else "warning"},
        "annotations": {
            "runbook": f"{RUNBOOK}#ottla{code.lower()}",
            "summary": summary[0].upper() + summary[1:] + alert.get("detail", ""),
            # The last sentence may only introduce a list.
            "description": re.sub(r"(?<=\.) [^.]*:$", "", description),
        },
    }


def rules(table: Table) -> str:
    of_operator = load("operator")
    groups: dict[str, list[dict[str, Any]]] = {"ottla-brokers": [], "ottla-operator": []}
    for code, finding in table.items():
        if "alert" in finding:
            groups["ottla-operator" if code in of_operator else "ottla-brokers"].append(rule(code, finding))
    head = f"# Prometheus alerting rules. {NOTICE} this file.\n"
    head += "# Brokers' series have the labels namespace, cluster, broker and pod from the chart's PodMonitor.\n"
    document = {"groups": [{"name": name, "rules": listed} for name, listed in groups.items()]}
    return head + str(yaml.safe_dump(document, sort_keys=False, width=sys.maxsize))


def runbook(table: Table, page: str) -> str:
    sections = [f"\n## Ottla{code}\n\n{finding['runbook']}" for code, finding in table.items() if "alert" in finding]
    return page.partition(MARKER)[0] + MARKER + "".join(sections)


def main(is_check: bool) -> bool:
    entries = [entry for subject in SUBJECTS for entry in load(subject).items()]
    table = dict(entries)
    assert len(table) == len(entries), "two findings have the same code"
    page = ROOT / RUNBOOK
    outputs = {
        ROOT / "broker/admin/src/health/found.rs": rust(table),
        ROOT / "charts/ottla/files/rules.yaml": rules(table),
        page: runbook(table, page.read_text()),
    }
    outdated = [path for path, text in outputs.items() if not path.exists() or path.read_text() != text]
    for path in outdated:
        if is_check:
            print(f"{path.relative_to(ROOT)} is out of date: run broker/admin/findings/generate.py", file=sys.stderr)
        else:
            path.write_text(outputs[path])
    return not (is_check and outdated)


if __name__ == "__main__":
    sys.exit(0 if main("--check" in sys.argv[1:]) else 1)
