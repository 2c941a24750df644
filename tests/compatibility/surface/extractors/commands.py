"""The commands, arguments and flags of both programs, from their help.

Every call ends with `--help`, so none runs a command. The help omits hidden aliases; their names are taken from
the sources, and the programs confirm where they apply.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from . import Surface, programs

SOURCES = {"ottla": "broker/cli/src", "ottla-operator": "operator/controller/src"}

# The keywords of arguments with their own parser, which the help does not enumerate. Each is tried on the program.
KEYWORDS = {
    "ottla acl add --operation": "all alter alter-configs cluster-action create delete describe describe-configs "
    "idempotent-write read write",
    "ottla config get": "broker/1 brokers client-metrics/NAME group/NAME topic/NAME",
    "ottla consume --format": "%% %K %T %V %d %h %k %o %p %t %v json text",
    "ottla consume --from": "beginning end",
    "ottla produce --compression": "gzip lz4 none snappy zstd",
    "ottla quota set": "connection_creation_rate=1 consumer_byte_rate=1 controller_mutation_rate=1 "
    "producer_byte_rate=1 request_percentage=1",
    "ottla user create --mechanism": "SCRAM-SHA-256 SCRAM-SHA-512",
}

_OPTION = re.compile(r" {2}(?:(-\w), | {4})(--[\w-]+)( \[?<[^ ]+)?")
_POSITIONAL = re.compile(r" {2}([<\[])[A-Z][^ ]*")
_SUBCOMMAND = re.compile(r" {2}([a-z][\w-]*)")


@dataclass
class Node:
    """A command, a flag or a positional argument."""

    name: str
    aliases: set[str] = field(default_factory=set)
    facts: set[str] = field(default_factory=set)
    children: list["Node"] = field(default_factory=list)


def extract(root: Path) -> Surface:
    surface = Surface()
    for program, folder in SOURCES.items():
        source = "".join(file.read_text() for file in (root / folder).rglob("*.rs"))
        command = _command([program], _hidden_aliases(source))
        surface.entries |= set(_entries(command, "", with_aliases=False))
        surface.implied |= set(_entries(command, "", with_aliases=True))
    for argument, words in KEYWORDS.items():
        accepted = [word for word in words.split() if not _error([*argument.split(), word])]
        assert not accepted or _error([*argument.split(), "?"]), f"{argument} accepts anything"
        surface.entries |= {f"{argument}: value {word}" for word in accepted}
    return surface


def _entries(node: Node, prefix: str, with_aliases: bool) -> Iterator[str]:
    for name in (node.name, *node.aliases):
        yield prefix + name
        if name == node.name or with_aliases:
            yield from (f"{prefix}{name}: {fact}" for fact in node.facts)
            for child in node.children:
                yield from _entries(child, f"{prefix}{name} ", with_aliases)


def _hidden_aliases(source: str) -> dict[str, set[str]]:
    """The names in the attributes `command`, `arg` and `value` of clap."""
    found: dict[str, set[str]] = {"command": set(), "arg": set(), "value": set()}
    for kind, options in re.findall(r"#\[(command|arg|value)\((.*?)\)\]", source, re.DOTALL):
        for names in re.findall(r'\balias(?:es)? = (\[.*?\]|"[^"]*")', options):
            found[kind] |= set(re.findall(r'"([^"]*)"', names))
    return found


def _error(words: list[str]) -> str:
    # A flag that lacks its value can consume the first `--help`.
    return programs.run(*words, "--help", "--help").stderr


def _command(words: list[str], hidden: dict[str, set[str]]) -> Node:
    shown = programs.run(*words, "--help")
    assert shown.returncode == 0, shown.stderr
    command, usage = Node(words[-1]), _usage(shown.stdout)
    positionals = 0
    for heading, line, text in _paragraphs(shown.stdout):
        if heading == "Commands:" and (match := _SUBCOMMAND.match(line)) and match[1] != "help":
            child = _command([*words, match[1]], hidden)
            child.aliases = _listed("alias(?:es)?", text)
        elif heading == "Arguments:" and (match := _POSITIONAL.match(line)):
            positionals += 1
            child = Node(f"ARGUMENT{positionals}", facts=_value_facts(text))
            child.facts |= {"optional"} if match[1] == "[" else set()
            child.facts |= {"repeatable"} if match[0].endswith("...") else set()
        elif (match := _OPTION.match(line)) and (len(words) == 1 or match[2] not in ("--help", "--version")):
            child = _flag(words, match, text, hidden["value"])
            child.facts |= set() if re.search(rf" {match[2]}\b(?!-)", usage) else {"optional"}
        else:
            continue
        command.children.append(child)
    _add_hidden_aliases(command, words, hidden)
    return command


def _flag(words: list[str], match: re.Match[str], text: str, hidden_values: set[str]) -> Node:
    short, long, value = match.groups()
    flag = Node(long, _listed("alias(?:es)?", text), _value_facts(text))
    if flag.facts:
        flag.facts |= {f"value {word}" for word in hidden_values if not _error([*words, long, word])}
    flag.facts |= {f"short {short}"} if short else set()
    flag.facts |= {"takes a value"} if value else set()
    flag.facts |= set() if value and "[" not in value[:2] else {"needs no value"}
    flag.facts |= {f"variable {name}" for name in re.findall(r"\[env:\s+(\w+)=", text)}
    return flag


def _add_hidden_aliases(command: Node, words: list[str], hidden: dict[str, set[str]]) -> None:
    """Finds the command or flag behind each alias in the usage line or the error that the alias causes."""
    children = {child.name: child for child in command.children}
    if any(name[0].islower() for name in children):
        for alias in hidden["command"]:
            usage = _usage(programs.run(*words, alias, "--help").stdout).split()
            if usage[len(words) :] and usage[len(words)] in children:
                children[usage[len(words)]].aliases.add(alias)
    for alias in hidden["arg"] if any(name.startswith("--") for name in children) else ():
        error = _error([*words, f"--{alias}"]) or _error([*words, f"--{alias}=?"])
        if match := re.search(r"(?:is required|unexpected value '\?') for '(--[\w-]+)", error):
            children[match[1]].aliases.add(f"--{alias}")


def _usage(help_text: str) -> str:
    return help_text.partition("Usage: ")[2].partition("\n")[0]


def _paragraphs(help_text: str) -> Iterator[tuple[str, str, str]]:
    """The heading, the first line and the whole text of each command, argument or flag."""
    for section in re.split(r"\n(?=\S)", help_text):
        heading, _, body = section.partition("\n")
        for text in re.split(r"\n(?= {2}\S| {6}--)", body):
            yield heading, text.partition("\n")[0], text


def _listed(label: str, text: str) -> set[str]:
    match = re.search(rf"\[{label}: (.*?)\]", " ".join(text.split()))
    return set(match[1].split(", ")) if match else set()


def _value_facts(text: str) -> set[str]:
    described = re.findall(r"^ +- ([\w-]+)", text.partition("Possible values:")[2], re.MULTILINE)
    return {f"value {value}" for value in (*described, *_listed("possible values", text))}
