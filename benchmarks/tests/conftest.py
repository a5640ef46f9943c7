"""Skip tests that need network namespaces, with a reason, where none can be created."""

from daemon.conftest import pytest_collection_modifyitems as pytest_collection_modifyitems
