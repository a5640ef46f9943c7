"""The archive that `make chart` builds has exactly the chart's files, and renders like the folder."""

import subprocess
import tarfile
from pathlib import Path

import pytest
import yaml

from chart.helm import CHART, NAME, RELEASE_NAMESPACE, ROOT, helm, template
from testbed import sources
from testbed.programs.bins import KUBERNETES
from vyos_api import __version__

pytestmark = pytest.mark.apiserver  # the fixture also installs helm


@pytest.fixture(scope="module")
def archive(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("chart")
    done = subprocess.run(["make", "chart", f"DIST={folder}"], cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    (made,) = folder.iterdir()
    assert made.name == f"{NAME}-{__version__}.tgz"
    return made


def test_archive_has_exactly_the_charts_files(archive: Path) -> None:
    files = [ROOT / name for name in sources.files() if (ROOT / name).is_relative_to(CHART)]
    with tarfile.open(archive) as opened:
        assert set(opened.getnames()) == {f"{NAME}/{file.relative_to(CHART)}" for file in files}
        chart_file = opened.extractfile(f"{NAME}/Chart.yaml")
        assert chart_file is not None
        about = yaml.safe_load(chart_file.read())
    assert (about["name"], about["version"], about["appVersion"]) == (NAME, __version__, __version__)
    assert about["kubeVersion"] == ">=1.31.0-0"


def test_archive_renders_like_the_folder(archive: Path) -> None:
    helm("lint", "--strict", f"--kube-version={KUBERNETES}", str(archive))
    where = (f"--namespace={RELEASE_NAMESPACE}", f"--kube-version={KUBERNETES}")
    assert helm("template", NAME, str(archive), *where) == template()
