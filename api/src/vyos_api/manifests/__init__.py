"""YAML files with resources."""
