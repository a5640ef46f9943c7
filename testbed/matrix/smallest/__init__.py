"""The table of the smallest manifests: only the required fields, one link, and the default intervals."""
