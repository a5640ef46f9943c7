"""Reject `a, b = x, y` in the product: its reader must count positions to see which value each name gets.

    python -m hack.assignments [DIRECTORY...]

Unpacking one value, as in `host, port = address`, is fine, and so is the swap `a, b = b, a`. ruff has no such rule.
"""

import ast
import sys
from collections.abc import Iterator
from pathlib import Path

PACKAGES = ("api/src", "cli/src", "node-agent/src", "operator/src")


def parallel_assignments(source: str) -> Iterator[int]:
    """Yield the line number of each statement that assigns several values to several names."""
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Assign(targets=[*_, ast.Tuple(elts=names)], value=ast.Tuple(elts=values)):
                is_swap = sorted(map(ast.unparse, names)) == sorted(map(ast.unparse, values))
                if not is_swap:
                    yield node.lineno


def main() -> int:
    """Print each such statement, and return 1 if there is any."""
    exit_code = 0
    for directory in sys.argv[1:] or PACKAGES:
        for path in sorted(Path(directory).rglob("*.py")):
            for line in sorted(parallel_assignments(path.read_text())):
                print(f"{path}:{line}: assign each value in a statement of its own")
                exit_code = 1
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
