"""The report of a run, in Markdown."""

from collections import Counter
from math import inf

from checker import measure


def render(run):
    """Renders the results that `main.Run` has collected."""
    history, lines = run.history, [f"# Chaos: seed {run.options.seed}, {run.options.brokers} brokers, {run.seconds:.0f} s", ""]
    lines += ["**Nothing wrong.**" if not run.findings else f"**{len(run.findings)} findings**", ""]
    lines += [f"- {text}" for text in run.findings[:100]]
    if len(run.findings) > 100:
        lines.append(f"- and {len(run.findings) - 100} more")
    lines += ["", f"To repeat: `{run.command}`", "", "## Results", ""]
    if history:
        lines += _counts(history) + _gaps(history, run.steps)
    if run.transactions and run.transactions.history:
        lines += ["", "## Transactions", "", *_transactions(run.transactions.history), "", *_requests(run.transactions.history)]
    if run.queues and run.queues.history:
        lines += ["", "## Queues", "", *_queues(run.queues.history)]
    lines += ["", "## Faults", "", "| time | event |", "|---|---|"]
    lines += [f"| {at:.1f} s | {text.replace('|', '/')} |" for at, text in run.notes]
    if run.not_possible:
        lines += ["", "## Faults that this machine does not support", ""] + [f"- {kind}: {why}" for kind, why in run.not_possible.items()]
    return "\n".join(lines) + "\n"


def _counts(history):
    rows = ["| client | sent | acknowledged | unknown | failed | polled | commits |", "|---|---|---|---|---|---|---|"]
    for client in sorted({event["client"] for event in history.events}):
        of = [event for event in history.events if event["client"] == client]
        count = {op: sum(event["op"] == op for event in of) for op in ("send", "ack", "unknown", "fail", "committed")}
        polled = sum(len(event["r"]) for event in of if event["op"] == "poll")
        rows.append(f"| {client} | {count['send']} | {count['ack']} | {count['unknown']} | {count['fail']} | {polled} | {count['committed']} |")
    stored = sum(map(len, history.log.values()))
    rows += ["", f"{stored} records stored in {len(history.log)} partitions.", ""]
    raised = {producer: sorted(epochs) for producer, epochs in sorted(history.epochs().items()) if len(epochs) > 1}
    if raised:
        rows += [f"Producers whose epoch was bumped: {', '.join(f'{producer} {epochs}' for producer, epochs in raised.items())}.", ""]
    return rows


def _transactions(history):
    rows = ["| group | acknowledged | unknown, committed | unknown, aborted | aborted | records processed |", "|---|---|---|---|---|---|"]
    for group in sorted({one.group for one in history.transactions}):
        own = [one for one in history.transactions if one.group == group]
        unknown = [one.is_committed for one in own if one.commit_requested < inf and not one.is_acknowledged]
        counts = [sum(one.is_acknowledged for one in own), unknown.count(True), unknown.count(False)]
        counts += [len(own) - sum(counts), sum(len(one.reads) for one in own if one.is_committed)]
        rows.append(f"| {group} | {' | '.join(map(str, counts))} |")
    return rows


def _queues(history):
    counts = Counter((one.verdict, one.is_confirmed) for one in history.deliveries)
    rows = ["| verdict | confirmed | unknown |", "|---|---|---|"]
    rows += [f"| {verdict} | {counts[verdict, True]} | {counts[verdict, False]} |" for verdict in ("accept", "release", "reject")]
    stored, delayed = sum(map(len, history.log.values())), sum("due" in event for event in history.of("send"))
    return [*rows, "", f"{stored} records stored, {delayed} sent with a delay, {len(history.dead_letters)} dead-lettered."]


def _requests(history):
    counts = Counter((event["api"], event["action"]) for event in history.of("request"))
    apis, actions = (sorted(set(column)) for column in zip(*counts))
    rows = [f"| proxy | {' | '.join(actions)} |", "|---" * (len(actions) + 1) + "|"]
    return rows + [f"| {api} | {' | '.join(str(counts[api, action]) for action in actions)} |" for api in apis]


def _gaps(history, steps):
    seconds = [end - begin for begin, end, _ in measure.gaps(history)]
    if not seconds:
        return ["No acknowledgements."]
    shares = ", ".join(f"p{share * 100:g} {measure.percentile(seconds, share):.3f} s" for share in (0.5, 0.99, 0.999))
    rows = [f"Time between acknowledgements of a partition: {shares}, longest {max(seconds):.1f} s.", ""]
    own = ", ".join(f"{client} {gap:.1f} s" for client, gap in sorted(measure.longest_by_client(history).items()))
    rows += [f"The longest one client waited: {own}.", ""]
    rows += ["| fault | times | longest time without an acknowledgement of a partition |", "|---|---|---|"]
    longest = measure.longest_by_fault(history, steps)
    for kind, gap in sorted(longest.items(), key=lambda item: -item[1]):
        rows.append(f"| {kind} | {sum(name == kind for _, name in steps)} | {gap:.1f} s |")
    return rows
