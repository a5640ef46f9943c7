"""Tests of complete daemons on a LAN."""
