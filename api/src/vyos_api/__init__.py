"""API models, names and file formats that the parts of VyosCluster share.

Importing this package loads no other module. The heartbeat process imports only those of its modules that need no
library except msgspec.
"""

__version__ = "0.11.2"
