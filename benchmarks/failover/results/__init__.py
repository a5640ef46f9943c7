"""Evaluate the trials, and write their results as rows, tables and pages."""
