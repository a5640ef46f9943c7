"""Turns the results of a run into benchmarks/results/benchmarks.md and its plots."""
