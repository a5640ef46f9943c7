"""Field types and validation rules of the VyosCluster resource and its CRD."""
