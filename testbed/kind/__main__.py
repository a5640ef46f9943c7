"""Removes the kind cluster of an interrupted demo or test. `make down` calls this."""

import sys

from testbed.kind.cluster import down
from testbed.shell import exit_code

if __name__ == "__main__":
    sys.exit(exit_code("kind", down, "interrupted"))
