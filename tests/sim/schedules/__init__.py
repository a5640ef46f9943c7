"""Tests with fixed schedules of faults."""
