"""Import submodules of a package without running the package's `__init__`.

`import pyroute2.netlink` first runs `pyroute2/__init__.py`, which loads the whole library: 13 MiB and 0.4 s, in a
process that needs a few kinds of messages. After `defer("pyroute2")` only the submodules named in imports are loaded.
`from pyroute2 import IPRoute` still works anywhere in the process: the first request for a name that is not a submodule
runs the package's `__init__`.
"""

from __future__ import annotations

import importlib
import importlib.util
import sys


def defer(package: str) -> None:
    """Postpone the package's `__init__`. Does nothing if the package is loaded, or not installed."""
    spec = None if package in sys.modules else importlib.util.find_spec(package)
    if spec is None or spec.loader is None:
        return
    loader = spec.loader
    module = importlib.util.module_from_spec(spec)

    def attribute(name: str) -> object:
        """Return an attribute that the module does not have yet. The interpreter calls this function (PEP 562)."""
        if name.startswith("__") and name != "__version__":
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        if importlib.util.find_spec(f"{package}.{name}") is not None:
            return importlib.import_module(f"{package}.{name}")
        loader.exec_module(module)
        del module.__dict__["__getattr__"]
        return getattr(module, name)

    module.__dict__["__getattr__"] = attribute
    sys.modules[package] = module
