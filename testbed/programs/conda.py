"""Installs programs from conda-forge packages, without their dependencies: python conda.py DIRECTORY PACKAGE ...

It runs in an environment with the packages of rattler.lock.
"""

import asyncio
import os
import sys

import rattler


async def install(folder: str, packages: list[str]) -> None:
    """Install packages, such as "kubernetes-client[sha256='1d64...']". One package must match each."""
    search_results = await rattler.Gateway().query(["conda-forge"], ["linux-64"], packages, recursive=False)
    records = [record for source in search_results for record in source]
    if len(records) != len(packages):
        sys.exit(f"conda-forge has {len(records)} packages instead of {len(packages)} for {' '.join(packages)}")
    await rattler.install(records, folder, cache_dir=f"{folder}/cache", show_progress=False)


if __name__ == "__main__":
    asyncio.run(install(sys.argv[1], sys.argv[2:]))
    os._exit(0)  # rattler's threads can crash while Python shuts down (pyo3-async-runtimes, issue 40)
