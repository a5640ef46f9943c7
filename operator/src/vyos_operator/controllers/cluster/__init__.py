"""The controller of VyosClusters: their keys, ConfigMaps, Leases, status and Events."""
