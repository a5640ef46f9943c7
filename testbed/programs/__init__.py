"""Installs or builds the programs that the testbed needs."""
