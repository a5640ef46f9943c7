"""Turns the results of a run into docs/benchmarks.md and its plots."""
