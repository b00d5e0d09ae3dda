"""Shows that the test vectors notice the lack of any one check of decode.py.

python3 drop_checks.py decode.py format.txt vectors.json turns off each check in turn, and names
those that no vector needs. A vector needs a check if the decoder then accepts it, or reads
beyond its data. So that vector breaks no other rule.

A check is the condition of a call of require, or each operand of an "and" in it. The checks of a
function in SHARED count once for each place that calls it, because another decoder may repeat
them in each place.
"""

import ast
import json
import struct
import sys
from pathlib import Path
from typing import Any

SHARED = {"ascending", "config", "config_or_zero", "run", "part", "address"}

# A check is its line, its condition, and the line of the caller if the function is in SHARED, or else 0.
Check = tuple[int, str, int]


def calls(tree: ast.AST, name: str) -> list[ast.Call]:
    return [n for n in ast.walk(tree) if isinstance(n, ast.Call) and getattr(n.func, "id", "") == name]


class Decoder:
    """A Decoder is decode.py with a switch for each check."""

    def __init__(self, source: str) -> None:
        self.checks: set[Check] = set()
        self.failed: list[Check] = []  # the checks that the last datagram has failed
        self.off: Check | None = None
        tree = ast.parse(source)
        for function in [n for n in ast.walk(tree) if isinstance(n, ast.FunctionDef)]:
            callers = [c.lineno for c in calls(tree, function.name)] if function.name in SHARED else [0]
            for call in calls(function, "require"):
                call.args[0] = self.add_switches(call.args[0], callers)
        self.names: dict[str, Any] = {"__name__": "decode", "is_off": self.is_off}
        exec(compile(ast.fix_missing_locations(tree), "decode.py", "exec"), self.names)

    def add_switches(self, condition: ast.expr, callers: list[int]) -> ast.expr:
        """Returns the condition with "or is_off(…)" after each of its checks."""
        if isinstance(condition, ast.BoolOp):
            is_and = isinstance(condition.op, ast.And)
            if is_and or isinstance(condition.values[-1], ast.BoolOp):  # "a or b and c" has the checks b and c
                first = 0 if is_and else len(condition.values) - 1
                condition.values[first:] = [self.add_switches(v, callers) for v in condition.values[first:]]
                return condition
        line, text = condition.lineno, ast.unparse(condition)
        self.checks.update((line, text, caller) for caller in callers)
        arguments = [ast.Constant(v) for v in (line, text, callers != [0])]
        return ast.BoolOp(ast.Or(), [condition, ast.Call(ast.Name("is_off", ast.Load()), arguments, [])])

    def is_off(self, line: int, text: str, is_shared: bool) -> bool:
        """Notes that a check has failed, and reports whether it is the one that is turned off."""
        check = line, text, sys._getframe(2).f_lineno if is_shared else 0
        self.failed.append(check)
        return check == self.off

    def refuses(self, off: Check | None, *arguments: object) -> bool:
        """Reports whether the decoder refuses a datagram, and does not crash, while one check is turned off."""
        self.off = off
        self.failed = []
        try:
            self.names["decode"](*arguments)
        except self.names["Refused"]:
            return True
        except (LookupError, struct.error):
            if off is None:
                raise
        return False

    def needed_by(self, *arguments: object) -> set[Check]:
        """Returns the checks without which the decoder does not refuse a datagram."""
        if not self.refuses(None, *arguments):
            return set()
        return {check for check in set(self.failed) if not self.refuses(check, *arguments)}


def read(path: str) -> str:
    return Path(path).read_text(encoding="utf-8")


def main(source: str, layout: str, vectors: str) -> bool:
    decoder = Decoder(read(source))
    records = decoder.names["read_format"](read(layout))
    v = json.loads(read(vectors))
    missed = set(decoder.checks)
    for d in v["datagrams"]:
        missed -= decoder.needed_by(records, bytes.fromhex(d["datagram"]), v["cluster"])
    for line, text, caller in sorted(missed):
        print(f"{source}:{line}: no vector breaks only {text}" + (f", called from line {caller}" if caller else ""))
    print(f"{len(decoder.checks)} checks, {len(missed)} missed")
    return bool(missed) or not decoder.checks


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
