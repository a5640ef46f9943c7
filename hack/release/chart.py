"""The chart as an OCI artifact in a file. `helm push` creates the same artifact, but only in a registry."""

import hashlib
import json
import tarfile
from pathlib import Path

import yaml

from hack.release.archives import pack

_MANIFEST = "application/vnd.oci.image.manifest.v1+json"
_CONFIG = "application/vnd.cncf.helm.config.v1+json"
_CONTENT = "application/vnd.cncf.helm.chart.content.v1.tar+gzip"


def write_artifact(chart: Path, layout: Path, out: Path, epoch: int) -> None:
    """Write a packaged chart to the OCI archive `out`. `layout` is a new directory for the unpacked archive."""
    with tarfile.open(chart) as opened:
        file = opened.extractfile("vyos-cluster/Chart.yaml")
        assert file is not None
        metadata = yaml.safe_load(file)
    config = _add_blob(layout, _CONFIG, json.dumps(metadata).encode())
    content = _add_blob(layout, _CONTENT, chart.read_bytes())
    manifest = {"schemaVersion": 2, "mediaType": _MANIFEST, "config": config, "layers": [content]}
    entry = _add_blob(layout, _MANIFEST, json.dumps(manifest).encode())
    entry["annotations"] = {"org.opencontainers.image.ref.name": metadata["version"]}
    (layout / "index.json").write_text(json.dumps({"schemaVersion": 2, "manifests": [entry]}))
    (layout / "oci-layout").write_text(json.dumps({"imageLayoutVersion": "1.0.0"}))
    pack(layout, out, epoch)


def _add_blob(layout: Path, media_type: str, content: bytes) -> dict[str, object]:
    """Store content under its digest, and return its descriptor."""
    path = layout / "blobs/sha256" / hashlib.sha256(content).hexdigest()
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    return {"mediaType": media_type, "digest": f"sha256:{path.name}", "size": len(content)}
