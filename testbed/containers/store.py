"""A containerd store with the images. Each node's disk starts with a copy of it.

If three nodes import the images at the same time, this takes 20 s on two CPUs. Therefore the nodes' containerd imports
them once, and the copies are hard links (0.3 s). This is safe: containerd never changes layers and blobs, and overlayfs
never writes to a lower layer. Only the databases, which containerd changes, are real copies.
"""

import shutil
from pathlib import Path

from testbed.containers.images import IMAGES, images
from testbed.paths import HERE, cache, digest, locked
from testbed.shell import CAGE, run, step
from testbed.tree import node_tree

_FILL = HERE / "image" / "fill-store"


def store() -> Path:
    """Return the store with the current images. Changed images are built and imported first."""
    archives, tree = images(), node_tree()
    folder = cache() / "store" / digest(tree.name, _FILL)
    incomplete = folder.with_suffix(".incomplete")
    with locked("store"):
        if all(_key(folder / f".testbed-{name}") == _key(archives / f"{name}.key") for name in IMAGES):
            return folder
        if incomplete.exists():  # an earlier run was interrupted
            shutil.rmtree(folder)
        with step("import the images into a containerd store"):
            folder.mkdir(parents=True, exist_ok=True)
            incomplete.touch()
            run(*CAGE, str(_FILL), str(tree), str(folder), str(archives), str(HERE / "node"))
            incomplete.unlink()
    return folder


def copy(source: Path, target: Path) -> None:
    """Copy the store `source` to `target`, which must also be in the cache."""
    target.parent.mkdir(parents=True, exist_ok=True)
    with locked("store"):
        run("cp", "-al", str(source), str(target))
        for database in target.glob("io.containerd.*/*.db"):
            database.unlink()
            shutil.copy2(source / database.relative_to(target), database)


def _key(note: Path) -> str | None:
    return note.read_text().strip() if note.exists() else None
