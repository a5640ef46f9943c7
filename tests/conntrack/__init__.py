"""Tests of the sync process, with what a stock kernel reports (record.py)."""
