"""Every command of the CLI. Those that only read have arguments that name something of the shop."""

from harness.cli import help_pages

READS = {
    "topic list": "",
    "topic describe": "--offsets",
    "topic undelete": "",
    "consume": "typed --from-beginning --until-end",
    "group list": "",
    "group describe": "lonely-readers",
    "group reset-offsets": "lonely-readers --all-topics --to-earliest",
    "queue list": "",
    "queue describe": "lonely-workers",
    "queue jobs": "lonely-workers",
    "transaction list": "",
    "transaction describe": "ledger-writer",
    "transaction describe-producers": "",
    "transaction find-hanging": "",
    "config get": "topic/lonely",
    "acl list": "",
    "acl check": "--principal User:billing --topic orders",
    "quota list": "",
    "user list": "",
    "status": "",
    **dict.fromkeys((f"cluster {name}" for name in ["health", "info", "brokers", "quorum", "dirs", "tiers"]), ""),
    **dict.fromkeys((f"cluster {name}" for name in ["features", "moves", "plans", "verify-backup"]), ""),
    # Without --execute, these only print a plan.
    **dict.fromkeys((f"cluster {name}" for name in ["rebalance", "balance-dirs", "restore", "take-over"]), ""),
    "cluster drain": "1",
    "cluster can-restart": "1",
    "cluster backup": "metadata.bak",
    "mirror list": "",
    **dict.fromkeys((f"mirror {name}" for name in ["check", "describe", "verify"]), "old-datacenter"),
}
CHANGES = {
    "": "produce soak",
    "topic": "create alter delete trim",
    "group": "delete delete-offsets redrive",
    "queue": "create alter pause resume retry redrive discard run cancel purge delete",
    "transaction": "terminate abort",
    "config": "set delete",
    "acl": "add remove",
    "quota": "set remove",
    "user": "create set-password access-key delete disconnect",
    "cluster": "cordon uncordon unregister upload elect-leaders",
    "cluster permit": "ask all release",
    "mirror": "create update start pause resume recover promote stop offsets copy-back delete",
    "profile": "create",
}


def changes():
    return {f"{parent} {name}".strip() for parent, names in CHANGES.items() for name in names.split()}


def with_bootstrap():
    """The commands that the help says connect to a cluster."""
    return {name.removeprefix("ottla ") for name, text in help_pages().items() if "-b, --bootstrap " in text}
